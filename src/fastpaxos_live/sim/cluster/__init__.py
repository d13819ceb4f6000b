"""Several simulated cells as a cluster: the calls between them, an operator who moves slots, and clients."""
