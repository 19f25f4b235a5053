"""Tests of the scripts that run tests and generate the reference."""
