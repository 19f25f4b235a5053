"""Tests against a real S3 server. See docs/testing.md."""
