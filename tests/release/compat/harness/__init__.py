"""Runs the programs under test and reads the frozen files."""
