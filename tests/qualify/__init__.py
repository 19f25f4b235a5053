"""Tests of `bessemer qualify`. See docs/contributing/testing.md."""
