"""Tests against a real OpenID Connect provider. See docs/contributing/testing.md."""
