"""Tests of `bessemer qualify`."""
