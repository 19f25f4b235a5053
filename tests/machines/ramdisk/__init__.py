"""The deploy ramdisk and its builder."""
