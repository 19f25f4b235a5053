"""Tests firmware baselines and rollouts of runbooks against sushy-tools and the models in `vendors`.

`run` starts it. The proxy before each emulator withholds a response to fix the moment of a kill.
"""
