"""SORT."""
