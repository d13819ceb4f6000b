"""The members of a cell, and their changes."""
