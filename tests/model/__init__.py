"""A model-based test of orders in a changing world. See docs/contributing/testing.md."""
