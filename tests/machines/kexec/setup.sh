# shellcheck shell=bash
# Sourced by `run` and `bench`: requires root, installs the missing tools, and sets BESSEMER_BIN.

# shellcheck source=../testbed/runner.sh
source "$(dirname "${BASH_SOURCE[0]}")/../testbed/runner.sh"

if ((EUID != 0)); then
    echo "$0: must be run as root, because it uses namespaces, tap devices and loop devices" >&2
    exit 1
fi

# command or file -> Debian package that has it
needs=(
    qemu-system-x86_64:qemu-system-x86 /usr/share/OVMF/OVMF_VARS_4M.ms.fd:ovmf qemu-img:qemu-utils
    dnsmasq:dnsmasq-base ip:iproute2 ssh:openssh-client
    mmdebstrap:mmdebstrap systemctl:systemd sgdisk:gdisk mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs
    depmod:kmod cpio:cpio zstd:zstd xz:xz-utils objcopy:binutils xorriso:xorriso mcopy:mtools
    mkfs.vfat:dosfstools
)
need "${needs[@]}"
[[ $* == *--help* ]] || need_programs
