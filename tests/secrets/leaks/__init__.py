"""Searches every response, log and support bundle for planted secrets. See docs/contributing/testing.md."""
