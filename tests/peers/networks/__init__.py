"""Tenant networks with Open vSwitch, Ironic's switch service and Neutron. `run` starts the suite.

No DHCP server runs. During a move that a machine runs through, only untagged probes count as leaks.
Bessemer calls Neutron with only the role `service`. The suite itself writes the mapping of nodes to
segments into Neutron's database.
"""
