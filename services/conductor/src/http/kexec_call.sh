#!/bin/sh
# Holds the first boot until one of Bessemer's conductors has heard of it. If none does after a
# kexec, the machine is booted through its firmware, and cloud-init does its work in that boot.
urls='@URLS@'

marker=/var/lib/cloud/instance/bessemer-called
[ -e "$marker" ] && exit 0

# Prints the HTTP status.
post() {
    if command -v curl >/dev/null; then
        curl --silent --output /dev/null --write-out '%{http_code}' --max-time 10 --noproxy '*' \
            --data '' "$1"
    else
        no_proxy='*' python3 -c '
import sys, urllib.error, urllib.request
try:
    print(urllib.request.urlopen(sys.argv[1], b"", 10).status)
except urllib.error.HTTPError as error:
    print(error.code)' "$1"
    fi
}

# The kernel's type_of_loader is d0 after a kexec. A firmware boot calls too, because the system may
# have rebooted by itself, but it goes on if no conductor answers.
loader=$(od -An -tx1 -j528 -N1 /sys/kernel/boot_params/data)
started_at=$(date +%s) seconds=15
sync
while [ "$loader" = " d0" ] || [ "$(date +%s)" -lt $((started_at + seconds)) ]; do
    for url in $urls; do
        case $(post "$url" 2>/dev/null) in
            200) break 2 ;;
            503) seconds=120 ;;
        esac
    done
    sleep 1
done </dev/null
: >"$marker"
