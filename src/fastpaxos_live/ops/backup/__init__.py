"""Backups, restores, recoveries and checks of data directories."""
