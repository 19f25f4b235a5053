"""The jobs of a fleet's ordinary year, judged by the bytes on the disks.

A row of `JOBS` must work at the first attempt. A row of `GUARDS` must not succeed in silence, or
send an image to another disk. Fast track is on, except with the client `nova`. The selected jobs of
a module share one cluster, so they need no `--numprocesses`. In the mode `calm`, 16 run at a time,
or ORDINARY_CONCURRENCY. To run one:

    scripts/test python tests/cluster/ordinary -k calm-root-disk-in-active-nova

In the modes `sample` and `disturbed`, the same jobs must pass on three members and two conductors.
Between any two steps and during each boot, a seeded choice restarts the node's conductor, moves the
node to the other one, changes the leader, or restarts a member from a new snapshot. 32 jobs run at a
time, and share these disturbances: see `rounds.py`. `--seed` repeats each job's choices, but not the timing.

    scripts/test python tests/cluster/ordinary --seed 7 -k disturbed-root-disk-in-active-nova

Conductors stop cleanly, and members are killed. A shared site's machines boot from their disks
instantly, so only their boots of the ramdisk are disturbed.

Not covered: software RAID, IPMI, UEFI, multipath, and a disk that appears while an agent runs.
"""
