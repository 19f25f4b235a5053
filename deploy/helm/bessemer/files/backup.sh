#!/usr/bin/env bash
# Writes a backup to the working directory every INTERVAL_MINUTES, and keeps the newest KEEP.
# With COMPRESS=true, the backups are compressed.
# The schedule follows the files, so restarts neither skip backups nor push out older ones.
set -euo pipefail

command=(timeout 1h bessemer cluster backup)
[[ ${COMPRESS-} != true ]] || command+=(--compress)

back_up() {
    if [[ $(bessemer cluster backup --help) == *--keep* ]]; then
        "${command[@]}" --keep "$KEEP" .
    else
        # An upgrade starts with the image pinned to the old version. Before 0.4.0 it lacks --keep.
        "${command[@]}" "scheduled-$(date -u +%Y%m%dT%H%M%SZ).backup" &&
            printf '%s\n' scheduled-*.backup | head -n "-$KEEP" | xargs -r rm --
    fi
}

while true; do
    if [[ $(find . -maxdepth 1 -name 'scheduled-*.backup' -mmin "-$INTERVAL_MINUTES") ]]; then
        sleep 60
    else
        back_up || sleep 10
    fi
done
