"""Joins cells to a cluster, moves slots, and repairs it."""
