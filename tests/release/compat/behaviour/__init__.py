"""Runs the frozen examples and scripts of a release, and compares their results."""
