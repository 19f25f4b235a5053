"""The files of a release, and the hosted workflows."""
