"""The replicated log (PML 3, 4, 5.2). Start at paxos.py, which lists the parts."""
