# shellcheck shell=bash
# Functions for the test scripts. Source this file from the root of the repository.

export PATH="$PATH:/usr/sbin:/sbin"

# apt_install PACKAGE...: updates the package lists and installs. Scripts that run side by side take turns.
apt_install() {
    local sudo=()
    ((EUID == 0)) || sudo=(sudo)
    (
        flock 9
        "${sudo[@]}" apt-get update -qq
        if (($#)); then
            echo "installing $*" >&2
            "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive \
                apt-get install -y -qq --no-install-recommends --allow-downgrades "$@" >/dev/null
        fi
    ) 9>/tmp/bessemer-apt.lock
}

# build_with_tools --default|--all CARGO_ARGUMENT...: builds, and installs the test tools meanwhile.
build_with_tools() {
    local installing
    local status=0
    ./scripts/install-test-tools "$1" &
    installing=$!
    cargo build --locked "${@:2}" || status=$?
    wait "$installing" && return "$status"
}

# cargo_tool NAME VERSION: prints the path of this program from crates.io, and installs it into
# target/tools on first use. conda-forge's binary is preferred, because a build takes minutes.
cargo_tool() {
    local prefix=$PWD/target/tools/$1-$2
    if [[ ! -e $prefix/.installed ]]; then
        echo "installing $1 $2" >&2
        rm -rf "$prefix"
        {
            command -v micromamba >/dev/null &&
                micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$1==$2" ||
                CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$prefix" "$1@$2"
        } >&2 || return
        touch "$prefix/.installed"
    fi
    echo "$prefix/bin/$1"
}

# last_release: prints the commit or tag of the newest release that tests/compat has frozen.
last_release() {
    sed -n 's/^RELEASES = .*"\([^"]*\)",\?)$/\1/p' tests/compat/harness/releases.py
}

# skip REASON: reports a part of the running suite that cannot run. The whole run then fails.
skip() {
    echo "NOT RUN: $1" >&2
    echo "$1" >>"${BESSEMER_SKIPS:-/dev/null}"
}
