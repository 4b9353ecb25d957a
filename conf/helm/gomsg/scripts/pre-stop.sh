#!/bin/bash
# The preStop hook. It decommissions the node only if the StatefulSet is known to continue without this
# pod. Otherwise the node stays a member.
# shellcheck disable=SC1091,SC2154
set -u
source "${0%/*}/common.sh"
[[ -w /proc/1/fd/2 ]] && exec 2>>/proc/1/fd/2 # Kubernetes discards the output of hooks

# Prints the field `replicas` of the section $1 of the object on standard input.
replicas_in() {
    sed -n '/^  "'"$1"'": {/,/^  }/s/^    "replicas": \([0-9]*\).*/\1/p'
}

# Prints the StatefulSet's desired size: 0 after an uninstall, and nothing if it is unknown.
desired_replicas() {
    local object

    object=$(get_statefulset)
    if [[ $object =~ \"code\":\ 40[134] || $object == *'"deletionTimestamp":'* ]]; then
        log "the StatefulSet or the permission to read it is gone; stopping without a drain"
        echo 0
    else
        echo "$object" | replicas_in spec
    fi
}

# Repeats a command until it succeeds, for at most $1 seconds.
retry_for() {
    local deadline=$((SECONDS + $1))

    until "${@:2}" >/dev/null; do
        ((SECONDS < deadline)) || return 1
        sleep 1
    done
}

is_scaled_down() {
    ((replicas > 0 && ordinal >= replicas))
}

is_alive() {
    retry_for 60 timeout 10 gomsgctl check alive
}

# The status also counts terminating pods.
is_last_pod() {
    local pods

    pods=$(get_statefulset | replicas_in status)
    [[ -n $pods ]] && ((pods <= ordinal + 1))
}

request_decommission() {
    gomsgctl cluster decommission "$(node_id)" >/dev/null
}

# An autoscaler knows neither whether the previous pod has left nor whether the cluster can spare this
# one. The node therefore keeps serving until both hold, or until the scale-down is undone. It waits
# only half of its time for the previous pod, which may be stuck on a lost machine.
request_decommission_in_turn() {
    local latest

    until { is_last_pod || ((SECONDS >= GOMSG_POD_SCALE_DOWN_SECONDS / 2)); } && request_decommission; do
        sleep 5
        latest=$(desired_replicas)
        replicas=${latest:-$replicas}
        is_scaled_down && is_alive || return 1
    done
}

decommission() {
    log "scale-down to $replicas pods: decommissioning this node"
    if [[ -n ${GOMSG_POD_SCALE_DOWN_SECONDS:-} ]]; then
        if ! request_decommission_in_turn; then
            log "the decommission has not started; this node stays a member"
            ((replicas == 0)) || drain
            return
        fi
    elif ! retry_for 60 request_decommission; then
        log "the cluster refused the decommission; this node stays a member"
        return
    fi
    touch "$GOMSG_DATA_DIR/$scaled_down_marker"
    # The server exits when it has been removed, which ends the container and this hook.
    while is_alive; do sleep 5; done
    log "the server does not respond; stopping before the decommission has finished"
}

drain() {
    timeout 10 gomsgctl check ready >/dev/null || return
    retry_for "$GOMSG_POD_QUORUM_WAIT_SECONDS" gomsgctl check quorum-critical ||
        log "stopping although the other nodes have no quorum without this one"
    # A drain that an administrator requested must outlast the restart.
    if gomsgctl check in-service >/dev/null && touch "$drained_marker" && sync "$GOMSG_DATA_DIR"; then
        log "draining this node"
        timeout 20 gomsgctl cluster drain "$(node_id)" --wait >/dev/null
    fi
    sleep "$GOMSG_POD_STOP_DELAY_SECONDS"
}

replicas=$(desired_replicas)
if [[ -z $replicas ]]; then
    log "cannot read the StatefulSet; treating this stop as a restart"
    drain
elif is_scaled_down; then
    decommission
elif ((replicas > 1)); then
    drain
fi
exit 0
