"""A cell's settings: their table, the file, the variables, and the secrets."""
