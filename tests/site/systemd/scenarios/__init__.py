"""Each scenario starts with empty hosts."""
