"""The classes that a driver uses; `interfaces/` documents them."""
