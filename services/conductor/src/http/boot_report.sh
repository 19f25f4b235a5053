#!/bin/sh
# Tells any one of Bessemer's conductors that this system has booted.
urls='@URLS@'

# As a boot hook, this runs in every boot.
marker=/var/lib/cloud/instance/bessemer-reported
[ -e "$marker" ] && exit 0

post() {
    curl --fail --max-time 10 --noproxy '*' --data '' "$1" ||
        http_proxy='' timeout 10 wget -O /dev/null --post-data '' "$1" ||
        http_proxy='' python3 -c '
import sys, urllib.request
urllib.request.urlopen(sys.argv[1], b"", 10)' "$1"
}

report() {
    # This starts before the user's scripts, and the report is due after them.
    while [ -e /run/cloud-init/status.json ] && [ ! -e /run/cloud-init/result.json ]; do
        sleep 1
    done
    attempts=0
    while [ $((attempts += 1)) -le 360 ]; do
        for url in $urls; do
            post "$url" && return
        done
        sleep 5
    done
}

{ report; : >"$marker"; } </dev/null >/dev/null 2>&1 &
