"""The replicated log (PML 3, 4, 5.2)."""
