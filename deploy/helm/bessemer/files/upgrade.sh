#!/usr/bin/env bash
# Runs `bessemer cluster upgrade`, and restarts the services with their new images when it says so.
#
# The images change within the running pods. New pods would have new addresses, which cluster DNS
# hides for 30 s, and might wait for a node or a volume.
#
#   SITE  the prefix of the pods' names
#   PODS  one line for each pod: COMPONENT NUMBER OLD_IMAGE NEW_IMAGE
set -euo pipefail

work=$(mktemp -d)
account=/var/run/secrets/kubernetes.io/serviceaccount
url=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(<"$account/namespace")/pods

fail() {
    echo "error: $*" >&2
    exit 1
}

# request POD CURL_ARGUMENT...: writes the response to the file `response`.
request() {
    echo "Authorization: Bearer $(<"$account/token")" >"$work/authorization"
    : >"$work/response"
    curl --silent --show-error --fail-with-body --max-time 30 --retry 3 --retry-connrefused --noproxy '*' \
        --cacert "$account/ca.crt" --header "@$work/authorization" --output "$work/response" "${@:2}" "$url/$1" ||
        fail "pod $1: $(jq -r .message "$work/response")"
}

# set_images QUERY
set_images() {
    local component number image
    while read -r component number _ image; do
        request "$SITE-$component-$number$1" --request PATCH \
            --header 'Content-Type: application/strategic-merge-patch+json' \
            --data "{\"spec\": {\"containers\": [{\"name\": \"$component\", \"image\": \"$image\"}]}}"
    done <<<"$PODS"
}

restart() {
    local component old new
    while read -r component _ old new; do
        [[ $old != "$new" ]] || fail "the $component pods would keep $old, so nothing was changed." \
            "All components change their version together: set image.tag, and no imageTag."
    done <<<"$PODS"
    # An admission policy must not stop the restart halfway.
    set_images '?dryRun=All'
    set_images ''
}

# The log has the command's output. It asks for no restart if the site already runs its version.
exec {output}< <(exec bessemer cluster upgrade --manual 2>&1)
command=$!
while IFS= read -r -u "$output" line; do
    echo "$line"
    [[ $line != "now restart all"* ]] || restart
done
wait "$command"

# Helm then replaces the pods one at a time, and the others must be in the Service by then.
while read -r component number _; do
    [[ $component == api ]] || continue
    while request "$SITE-api-$number"; do
        jq -e 'any(.status.conditions[]; .type == "Ready" and .status == "True")' "$work/response" >/dev/null && break
        sleep 1
    done
done <<<"$PODS"
