"""Tests against a real OpenID Connect provider. See docs/testing.md."""
