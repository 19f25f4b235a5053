"""Tests that a running system is shut down before its machine loses power."""
