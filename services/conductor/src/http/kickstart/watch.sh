# shellcheck shell=sh disable=SC2154 # report.sh comes first
# Anaconda runs no %onerror for an error in the kickstart or in a script. It exits, or waits for
# Enter. So this loop watches it, and is itself watched by the conductor.

# Whether a script with --erroronfail has failed, or the text interface shows a fatal error.
has_stopped() {
    grep -qsE 'IpmiErrorDialog|running the kickstart script at line (@FATAL_LINES@)$' /tmp/anaconda.log
}

# From RHEL 10 on, another process runs %post, and logs to dbus.log.
script_output() {
    if grep -qs 'running the kickstart script at line' /tmp/dbus.log; then
        grep -a ':program:' /tmp/dbus.log
    else
        cat /tmp/program.log
    fi | tail -n 5 | one_line 400
}

watch() {
    set +e
    trap '' HUP INT
    while sleep @INTERVAL@ && [ -e "$running" ]; do
        if has_stopped; then
            cause="the installer has stopped at an error; its last program printed: $(script_output)"
        elif ! grep -qs '^State:[[:space:]]*[^Z[:space:]]' "/proc/$PPID/status"; then
            cause='the installer has exited'
        else
            send start "$(log_end)"
            [ $? = 2 ] || continue
            break
        fi
        deliver error "$cause; its log ends: $(log_end)"
        break
    done
    rm -f "$running"
}

deliver start 'the installation begins'
: >"$running"
# Anaconda waits until the script's output is closed. Without exec, the shell keeps a copy open.
(exec </dev/null >/dev/null 2>&1; watch) &
