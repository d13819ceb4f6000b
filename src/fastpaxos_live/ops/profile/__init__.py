"""Profiles of running replicas."""
