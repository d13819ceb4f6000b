"""What keeps the programs of earlier releases working: `aliases.py` has their paths and names, the others adapters."""
