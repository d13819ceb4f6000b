# Sets.
