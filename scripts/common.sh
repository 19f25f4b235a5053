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

# last_release: prints the commit or tag of the newest release that tests/release/compat has frozen.
last_release() {
    sed -n 's/^RELEASES = .*"\([^"]*\)",\?)$/\1/p' tests/release/compat/harness/releases.py
}

# python_environment NAME PIP_ARGUMENT...: prints the programs' directory of an environment with
# these packages, and installs it into target/tools on first use.
python_environment() {
    local argument key directory
    key=$(for argument; do [[ -f $argument ]] && cat "$argument" || echo "$argument"; done | cksum)
    directory=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools/$1-${key%% *}")
    mkdir -p "${directory%/*}"
    (
        flock 9
        [[ ! -e $directory/.installed ]] || exit 0
        python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv
        python3 -m venv --clear "$directory" &&
            "$directory/bin/pip" install --quiet --disable-pip-version-check "${@:2}" &&
            touch "$directory/.installed"
    ) 9>"$directory.lock" >&2 || return
    echo "$directory/bin"
}
