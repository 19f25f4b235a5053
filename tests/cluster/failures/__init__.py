"""Tests how failed deployments are explained and repaired. `run` starts it."""
