"""Upgrades from the last release to the working tree. The programs of releases are kept in target/upgrade."""
