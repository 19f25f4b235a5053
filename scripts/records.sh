# shellcheck shell=bash
# The suites that have passed on a commit. Source this file after scripts/suites.sh.

# It has a file COMMIT/SUITE with the last result. Those of other machines can be copied into it.
records=${CARGO_TARGET_DIR:-target}/test-results

# tested_commit: prints the commit that the working tree equals, or nothing.
tested_commit() {
    local changes
    changes=$(git status --porcelain 2>/dev/null) || return 0
    [[ $changes ]] || git rev-parse HEAD
}

# save_result COMMIT SUITE RESULT: does nothing if the tree has changed since the run began.
save_result() {
    [[ $1 && $1 == "$(tested_commit)" ]] || return 0
    mkdir -p "$records/$1"
    echo "$3" >"$records/$1/$2"
}

# show_status [COMMIT]: prints a line for each tier and shard. Fails unless all have passed.
show_status() {
    local commit tier name failed missing verdict
    local status=0
    if ! commit=$(git rev-parse --quiet --verify "${1:-HEAD}^{commit}"); then
        echo "scripts/test: --status needs a commit of this clone; got '${1:-HEAD}'" >&2
        return 2
    fi
    echo "commit $commit"
    for tier in default gate $(list_shards); do
        failed=
        missing=
        for name in $(suites_named "$tier"); do
            case $(cat "$records/$commit/$name" 2>/dev/null) in
                ok | RETRIED) ;;
                "") missing+=" $name" ;;
                *) failed+=" $name" ;;
            esac
        done
        verdict=${failed:+FAILED:$failed${missing:+; }}${missing:+not run:$missing}
        printf '%-8s %s\n' "$tier" "${verdict:-passed}"
        [[ -z $verdict ]] || status=1
    done
    if [[ -z ${1:-} && -z $(tested_commit) ]]; then
        echo "the working tree has uncommitted changes, for which no result is recorded"
        status=1
    fi
    return "$status"
}
