# SORT.
