"""Runs clusters and virtual machines for the Python tests. `runner.sh` makes it importable."""
