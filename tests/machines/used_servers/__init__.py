"""Machines that are as untidy as second-hand servers."""
