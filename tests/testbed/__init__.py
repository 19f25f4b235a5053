"""The harness of the Python tests: one cluster, one lab for virtual machines, and their tools."""
