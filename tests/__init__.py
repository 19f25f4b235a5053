"""The tests that pytest runs, and their harness. `tests/README.md` describes the folders."""
