"""Checks of a running site. They run a command on one host, and observe its effect on all."""
