"""Tests firmware baselines and rollouts of runbooks against sushy-tools and the models in `vendors`.

The proxy before each emulator withholds a response to fix the moment of a kill.
"""
