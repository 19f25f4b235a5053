"""The programs that the tests and freeze.py run, for `tools.packages`."""

PACKAGES = (
    "faketime:faketime",
    "isoinfo:genisoimage",
    "jq:jq",
    "mcopy:mtools",
    "mke2fs:e2fsprogs",
    "mkfs.fat:dosfstools",
    "nats-server:nats-server",
    "protoc:protobuf-compiler",
    "/usr/include/google/protobuf/struct.proto:libprotobuf-dev",
    "qemu-img:qemu-utils",
    "sfdisk:fdisk",
    "zstd:zstd",
)
