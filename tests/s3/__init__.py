"""Tests against a real S3 server. See docs/contributing/testing.md."""
