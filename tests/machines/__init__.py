"""Virtual machines that boot the deploy ramdisk."""
