from tests.release.compat.behaviour.images import DISKS as DISKS
