"""Cleaning and deployment by the stock playbooks of Ironic."""
