# shellcheck shell=bash
# Sets up a script that runs Python tests. Source this file before changing the directory.

root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
# shellcheck source=../../scripts/common.sh
source "$root/scripts/common.sh"

export PYTHONPATH=$root/tests PYTHONDONTWRITEBYTECODE=1
[[ -z ${BESSEMER_BIN:-} ]] || BESSEMER_BIN=$(realpath -e "$BESSEMER_BIN")

# need COMMAND:PACKAGE|/FILE:PACKAGE...: installs the packages whose command or file is missing.
need() {
    local item missing=()
    for item; do
        [[ $item == /* && -e ${item%%:*} ]] || command -v "${item%%:*}" >/dev/null || missing+=("${item##*:}")
    done
    # Debian's QEMU conflicts with the QEMU tools of the backports.
    [[ ${missing[*]} != *qemu-system* ]] || missing+=(qemu-utils/bookworm)
    ((${#missing[@]} == 0)) || apt_install "${missing[@]}"
}

# need_programs: builds the working tree and sets BESSEMER_BIN, unless it is set.
need_programs() {
    [[ -z ${BESSEMER_BIN:-} ]] || return 0
    BESSEMER_BIN=$(cd "$root" && cargo build --locked && realpath "${CARGO_TARGET_DIR:-target}/debug")
    export BESSEMER_BIN
}

# need_bmc_shell: installs what testbed.bmc_shell needs, and sets `python` to its interpreter.
need_bmc_shell() {
    local asyncssh=2.24.1 cryptography=51.0.1
    # shellcheck disable=SC2034 # The caller runs it.
    python=$(timeout 600 "$root/tests/ironic/environment" "asyncssh-$asyncssh-$cryptography" \
        "asyncssh==$asyncssh" "cryptography==$cryptography")/python
    need ssh:openssh-client
    # This AsyncSSH imports DSA, which cryptography has deprecated.
    export PYTHONWARNINGS="ignore:DSA is deprecated"
}
