# shellcheck shell=sh
# The functions with which an installer reports. They must work with `sh -e`.
# shellcheck disable=SC2034 # The sections that include this file use it.
running='/tmp/bessemer-@NODE@'

# Sends a status and a message to every conductor. Returns 1 if none answers, and 2 if the only
# answers say that this installer is no longer expected.
send() {
    result=1
    # shellcheck disable=SC2043 # The conductor inserts a list.
    for url in @URLS@ ; do
        code=$(curl --silent --show-error --globoff --connect-timeout 5 --max-time 30 \
            --output /dev/null --write-out '%{http_code}' --header 'Content-Type: application/json' \
            --data '{"agent_token": "@TOKEN@", "agent_status": "'"$1"'", "agent_status_message": "'"$2"'", "repeats": true}' \
            "$url") || :
        case $code in
            2??) result=0 ;;
            403 | 404 | 409) [ "$result" = 0 ] || result=2 ;;
        esac
    done
    return "$result"
}

# Retries for at least an hour.
deliver() {
    tries=0
    until send "$1" "$2" || [ $? = 2 ] || [ $((tries += 1)) = 720 ]; do
        sleep 5
    done
}

# Joins lines, without the characters that are special in JSON.
one_line() {
    tr -c '[:alnum:]._:/,()=%\n-' ' ' | tr '\n' '|' | sed 's/|$//; s/|/ | /g' | tail -c "$1"
}

log_end() {
    grep -asv ' DBG ' /tmp/anaconda.log | grep . | tail -n 12 | one_line 1300
}
