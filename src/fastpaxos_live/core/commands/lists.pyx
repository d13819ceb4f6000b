# Lists.
