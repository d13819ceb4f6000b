"""The classes that a driver uses; `_api.py` documents them."""
