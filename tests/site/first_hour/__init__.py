"""The guide Getting started, from the Debian package to a login."""
