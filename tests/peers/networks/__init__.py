"""Tenant networks with Open vSwitch, Ironic's switch service and Neutron. The tests need root.

Pings and probes check that tenants reach neither each other nor the service networks. No DHCP server runs. During a
move that a machine runs through, only untagged probes count as leaks. Bessemer calls Neutron with only the role
`service`. The tests themselves write the mapping of nodes to segments into Neutron's database.
"""
