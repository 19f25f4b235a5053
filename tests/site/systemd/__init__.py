"""Installs the Debian package on hosts with systemd, and operates a site as the guides describe."""
