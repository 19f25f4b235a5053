"""The scripts that the next release freezes. Editing them does not affect a frozen release."""
