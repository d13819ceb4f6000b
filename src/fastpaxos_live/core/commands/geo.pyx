# The geo commands.
