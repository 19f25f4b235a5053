"""The jobs of a fleet's ordinary year, judged by the bytes on the disks."""
