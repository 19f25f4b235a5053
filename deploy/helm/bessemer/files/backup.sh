#!/usr/bin/env bash
# Writes a backup to the working directory every INTERVAL_MINUTES, and keeps the newest KEEP.
# With COMPRESS=false, the backups are not compressed.
# The schedule follows the files, so restarts neither skip backups nor push out older ones.
set -euo pipefail

command=(timeout 1h bessemer cluster backup . --keep "$KEEP")
[[ ${COMPRESS-} != false ]] || command+=(--compress=false)

while true; do
    if [[ $(find . -maxdepth 1 -name 'scheduled-*.backup' -mmin "-$INTERVAL_MINUTES") ]]; then
        sleep 60
    else
        "${command[@]}" || sleep 10
    fi
done
