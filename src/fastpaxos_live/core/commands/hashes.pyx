# Hashes.
