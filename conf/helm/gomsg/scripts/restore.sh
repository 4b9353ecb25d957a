#!/bin/bash
# The init container's command if restore.url is set: restores this pod's part of a backup before its first
# start. The arguments are those of gomsgctl restore, without the data directory and the part.
#
# The ConfigMap GOMSG_POD_RESTORE_STATE has the key started-ORDINAL for each pod that has passed this script.
# Such a pod never restores again: after the loss of its volume, the backup is older than the cluster. The
# values are the number of parts, and the ConfigMap's uid identifies the restore.
# shellcheck disable=SC1091,SC2154
set -u
source "${0%/*}/common.sh"
state_path=/api/v1/namespaces/$GOMSG_POD_NAMESPACE/configmaps/$GOMSG_POD_RESTORE_STATE
unfinished_dir=$GOMSG_DATA_DIR.restoring
never_started_marker=restored

# Sets `state`. The arguments are options of curl.
request_state() {
    state=$(kubernetes_get "$state_path" "$@")
    [[ $state == *'"kind": "ConfigMap"'* ]] && return
    log "cannot access the ConfigMap $GOMSG_POD_RESTORE_STATE: $state"
    return 1
}

has_started() {
    [[ $state == *"\"started-$ordinal\":"* ]]
}

record_start() {
    has_started || request_state --request PATCH --header 'Content-Type: application/merge-patch+json' \
        --data "{\"data\": {\"started-$ordinal\": \"$1\"}}"
}

# Sets `default_parts`, which applies while no pod has a key. A pod that is ready without one belongs to a
# cluster that is older than the ConfigMap. Call this before request_state, so that no key is missed.
choose_default_parts() {
    local statefulset

    statefulset=$(get_statefulset)
    if [[ $statefulset != *'"kind": "StatefulSet"'* ]]; then
        log "cannot read the StatefulSet: $statefulset"
        return 1
    fi
    default_parts=$GOMSG_CLUSTER_EXPECTED_NODES
    [[ $statefulset != *'"readyReplicas": '[1-9]* ]] || default_parts=0
}

# The directory gets its name only when it is complete, so an interrupted restore starts again.
restore_part() {
    local id

    id=$(sed -n 's/^    "uid": "\([^"]*\)".*/\1/p' <<<"$state")
    log "restoring part $((ordinal + 1)) of $parts"
    rm -rf "$unfinished_dir" &&
        gomsgctl restore "$1" "$unfinished_dir" "${@:2}" --node $((ordinal + 1)) --of "$parts" --id "$id" &&
        touch "$unfinished_dir/$never_started_marker" &&
        mv -T "$unfinished_dir" "$GOMSG_DATA_DIR" &&
        sync -f "$GOMSG_DATA_DIR"
}

contents=$(ls -A "$GOMSG_DATA_DIR" 2>/dev/null)
if [[ -n $contents && ! -e $GOMSG_DATA_DIR/$never_started_marker ]]; then
    # A start with data does not depend on the API server. If the cluster is older than the ConfigMap, it
    # has 0 parts, and no pod restores.
    request_state && record_start 0
    exit 0
fi
choose_default_parts && request_state || exit 1
parts=$(sed -n 's/^    "started-[0-9]*": "\([0-9]*\)".*/\1/p' <<<"$state" | sort -n | head -n 1)
parts=${parts:-$default_parts}
if [[ -z $contents ]] && ! has_started && ((ordinal < parts)); then
    restore_part "$@" || exit 1
fi
record_start "$parts" && rm -f "$GOMSG_DATA_DIR/$never_started_marker"
