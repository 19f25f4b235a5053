#!/bin/sh
# Replaces the agent in the test system of `bessemer qualify`. It writes to no disk.
echo "This is the test system of bessemer qualify."

hex() {
    od -An -v -tx1 "$1" | tr -d ' \n'
}

# Removes this system's UEFI boot entries, so that the machine boots what it did before.
remove_boot_entries() {
    variables=/sys/firmware/efi/efivars
    order=$variables/BootOrder-8be4df61-93ca-11d2-aa0d-00e098032b8c
    [ -d /sys/firmware/efi ] || return 0
    [ -e "$order" ] || return 1
    for file in "$variables"/Boot[0-9A-F][0-9A-F][0-9A-F][0-9A-F]-8be4df61-*; do
        hex "$file" | grep -q '@ESP_GUID@' || continue
        number=$(basename "$file" | cut -c 5-8)
        # Four bytes of attributes precede the 16-bit numbers.
        head -c 4 "$order" >/run/order
        for other in $(od -An -v -j 4 -tu2 "$order"); do
            [ "$other" -eq $((0x$number)) ] ||
                printf '%b' "$(printf '\\0%03o\\0%03o' $((other % 256)) $((other / 256)))" >>/run/order
        done
        # A variable takes a single write.
        dd if=/run/order of="$order" bs=65536 conv=notrunc 2>/dev/null && rm "$file" || return 1
    done
}

call() {
    until timeout 20 wget -q -O /dev/null --post-data '' "$1"; do sleep 5; done
}

entry=left
remove_boot_entries && entry=removed

until found=$(grep -l '^PARTNAME=@PARTITION@$' /sys/class/block/*/uevent); do sleep 1; done
partition=$(readlink -f "$(dirname "$(echo "$found" | head -n 1)")")
digest=$(sha256sum "/dev/${partition##*/}" | cut -d ' ' -f 1)
call "@REPORT_URL@/${digest:-unreadable}/$entry"

# As cloud-init would, call the URL in the config drive, which is the third partition.
drive=${partition%1}3
call "$(strings "/dev/${drive##*/}" | grep -o -m 1 'http://[^ "]*/v1/booted/[0-9A-Za-z/_-]*' | head -n 1)"
echo "The test system has reported in."
while :; do sleep 3600; done
