"""Keeps this suite out of a run of tests/release/compat. It needs the SDK that `run` installs."""

collect_ignore = ["test_releases.py"]
