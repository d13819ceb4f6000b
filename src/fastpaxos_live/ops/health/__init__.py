"""What is wrong with a cell, for `status`, `doctor` and `up`."""
