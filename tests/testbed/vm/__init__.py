"""Virtual machines with Redfish BMCs, on networks of their own. Needs root."""
