"""Takeovers from a mock of Ironic. ../ironic/test_pilot.py covers the undisturbed course with a real one."""
