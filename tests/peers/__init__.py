"""Other programs that Bessemer works with, or replaces."""
