#!/bin/bash
# Shared by the other scripts.
# shellcheck disable=SC2034

ordinal=${GOMSG_NODE_NAME##*-}
# These markers are inside the data directory, so they apply to one node identity only.
drained_marker=$GOMSG_DATA_DIR/drained-for-restart
scaled_down_marker=scaled-down

log() {
    echo "gomsg chart: $*" >&2
}

node_id() {
    sed -n 's/^node_id: \([1-9][0-9]*\)$/\1/p' "$GOMSG_DATA_DIR/node.id"
}

# Prints a Kubernetes API object, or the Status of an error, with one field per line. Further
# arguments are options of curl.
kubernetes_get() {
    local account=/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST

    [[ $host == *:* ]] && host="[$host]"
    echo "Authorization: Bearer $(<"$account/token")" |
        curl --silent --show-error --noproxy '*' --max-time 5 --retry 3 --retry-connrefused \
            --cacert "$account/ca.crt" --header @- "${@:2}" "https://$host:$KUBERNETES_SERVICE_PORT$1?pretty=true"
}

get_statefulset() {
    kubernetes_get "/apis/apps/v1/namespaces/$GOMSG_POD_NAMESPACE/statefulsets/${GOMSG_NODE_NAME%-*}"
}
