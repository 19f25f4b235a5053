"""Tenant networks with Open vSwitch, Ironic's switch service and Neutron. `run` starts the suite."""
