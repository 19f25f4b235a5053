"""The jobs that the gate runs disturbed. The longest job of each cluster determines the time, so all are short."""

# With this seed, each kind of disturbance is chosen both between steps and during boots.
SEED = 1
SAMPLES = {
    # Each depends on what the cluster has recorded of the machine's disks.
    "test_fleet": {
        "cleaning-off-small-data-disk-nova",
        "added-disk-is-smallest-apply",
        "data-disk-in-active-metal3",
        "protected-model-replaced-cli",
        "adopted-and-reordered-cli",
        "root-volume-without-wwn-nova",
        "protected-volume-of-drive-size-cli",
        "aborted-rebuild-cli",
        "unseen-root-beside-blank-disk-nova",
    },
    # Each depends on what it has recorded of the node's tenants.
    "test_shared_site": {
        "esi-volume-stays-private-after-lease",
        "esi-vlan-is-reused-for-next-lessee",
        "multitenancy-used-node-is-sold",
        "multitenancy-first-lessee-rescues-running-system",
        "multitenancy-operator-reinstalls-for-next-lessee",
        "multitenancy-owner-changes-during-lease",
        "rbac-owner-revokes-lease-and-uses-node",
        "rbac-lessee-upgrades-its-system",
    },
}
