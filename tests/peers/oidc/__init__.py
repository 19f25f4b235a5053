"""Tests against a real OpenID Connect provider."""
