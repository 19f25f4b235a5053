"""Tests firmware baselines and rollouts of runbooks against sushy-tools. `run` starts it."""
