# shellcheck shell=bash
# The results of suites, and their summary. Source this file. A script that another one has started
# adds to its caller's results, and leaves the summary to it.

owns_results=
if [[ -z ${BESSEMER_RESULTS:-} ]]; then
    owns_results=1
    BESSEMER_RESULTS=$(mktemp)
    export BESSEMER_RESULTS
    trap 'rm -f "$BESSEMER_RESULTS"' EXIT
fi

# record RESULT NAME DETAIL: RESULT is ok, RETRIED, SKIPPED or FAILED.
record() {
    printf '%-8s %s: %s\n' "$@" | tee -a "$BESSEMER_RESULTS" | sed 's/^/== /'
}

# run_suite NAME ATTEMPTS COMMAND...: runs the command and records its result. It is repeated only
# after a timeout, which is exit code 124. The command reports skipped parts in $BESSEMER_SKIPS.
# Sets `result`.
run_suite() {
    local name=$1
    local attempts=$2
    local start=$SECONDS
    local attempt skips status
    local detail=
    result=ok
    skips=$(mktemp)
    for ((attempt = 1; ; attempt++)); do
        status=0
        : >"$skips"
        BESSEMER_SKIPS=$skips "${@:3}" || status=$?
        ((status == 124 && attempt < attempts)) || break
        echo "== $name timed out, and is repeated"
        result=RETRIED
        detail+="; attempt $attempt timed out"
    done
    if [[ -s $skips ]]; then
        result=SKIPPED
        detail+="; not run: $(paste -s -d ';' "$skips")"
    fi
    rm -f "$skips"
    ((status == 0)) || result=FAILED
    record "$result" "$name" "$((SECONDS - start)) s$detail"
}

count_results() {
    grep -c "^$1 " "$BESSEMER_RESULTS" || true
}

# summarize: prints the summary, and fails if a suite has failed or has skipped a part.
summarize() {
    if [[ $owns_results ]]; then
        echo "== summary"
        cat "$BESSEMER_RESULTS"
        echo "== suites: $(count_results ok) ok, $(count_results RETRIED) retried," \
            "$(count_results SKIPPED) skipped, $(count_results FAILED) failed, in $SECONDS s"
    fi
    (($(count_results FAILED) + $(count_results SKIPPED) == 0))
}
