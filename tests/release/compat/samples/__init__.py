"""Generates stored data with the programs of a release. Used by freeze.py only."""
