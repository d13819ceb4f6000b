# Sorted sets.
