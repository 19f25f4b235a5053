"""A model-based test of orders in a changing world. See docs/contributing/testing.md.

A stalled boot, a stalled download, a waiting rollout or a prompt puts a change between an order and
its execution. Half of the seeds begin with `equip`. Odd seeds use `ironic-networking`, whose calls
hang, fail, lose their response or take effect late. A run fails if too few actions succeed.

Not covered: DHCP, RAID, boot modes, boot reports, `Metal3Machine`, roles, Neutron, LLDP, and deploy
interfaces other than `direct`.
"""
