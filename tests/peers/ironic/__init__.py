"""Tests with a real Ironic, its clients and other OpenStack services."""
