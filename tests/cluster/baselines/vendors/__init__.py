"""Rolls firmware out to models of six vendors' BMCs, and counts what that costs each machine.

`scenarios` has the expected counts. `sources` has the origin of each modelled behaviour.
"""
