"""Tests of the Python SDK and of Go generation; see `run`."""
