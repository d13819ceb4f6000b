"""The operator's tools as a library. It parses no arguments, and tells its progress through `feedback`."""
