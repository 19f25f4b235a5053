"""The jobs of a fleet's ordinary year, judged by the bytes on the disks.

A row of `JOBS` must work at the first attempt. A row of `GUARDS` must not succeed in silence, or
send an image to another disk. Fast track is on, except with the client `nova`. With `-n 1`, 16 jobs
run at a time, or ORDINARY_CONCURRENCY. To run one:

    scripts/python-tests tests/ordinary -n 1 -k root-disk-in-active-nova

Not covered: software RAID, IPMI, UEFI, multipath, and a disk that appears while an agent runs.
"""
