#!/bin/bash
# The container's command: derives this pod's settings, then runs gomsgd with the given options.
# shellcheck disable=SC1091,SC2154
set -u
source "${0%/*}/common.sh"
removed_dir=$GOMSG_DATA_DIR.removed

# Expands {ordinal} in a variable, and a port of the form BASE+{ordinal} at its end.
expand_ordinal() {
    local value=${!1:-}

    [[ -n $value ]] || return 0
    if [[ $value =~ ^(.*):([0-9]+)\+\{ordinal\}$ ]]; then
        value=${BASH_REMATCH[1]}:$((BASH_REMATCH[2] + ordinal))
    fi
    export "$1=${value//\{ordinal\}/$ordinal}"
}

read_rack() {
    local node

    node=$(kubernetes_get "/api/v1/nodes/$GOMSG_POD_KUBERNETES_NODE")
    if [[ $node != *'"kind": "Node"'* ]]; then
        log "cannot read the zone of Kubernetes node $GOMSG_POD_KUBERNETES_NODE: $node"
        exit 1
    fi
    GOMSG_NODE_RACK=$(echo "$node" | sed -n 's|^ *"topology.kubernetes.io/zone": "\([^"]*\)".*|\1|p')
    export GOMSG_NODE_RACK
}

undrain_after_restart() {
    [[ -e $drained_marker ]] || return 0
    until gomsgctl check ready && gomsgctl cluster undrain "$(node_id)"; do sleep 1; done &>/dev/null
    rm -f "$drained_marker"
}

# Otherwise a later removal of this node would delete its data, as if it had been scaled down.
forget_cancelled_scale_down() {
    [[ -e $GOMSG_DATA_DIR/$scaled_down_marker ]] || return 0
    until gomsgctl check in-service &>/dev/null; do sleep 1; done
    rm -f "$GOMSG_DATA_DIR/$scaled_down_marker"
}

delete_data_from_before_scale_down() {
    [[ -e $removed_dir/$scaled_down_marker ]] || return 0
    until gomsgctl check ready &>/dev/null; do sleep 1; done
    rm -rf "$removed_dir"
}

certificates_checksum() {
    cat /etc/gomsg/tls/* 2>/dev/null | cksum
}

reload_renewed_certificates() {
    local loaded=$1 current

    [[ -d /etc/gomsg/tls ]] || return 0
    while sleep 10; do
        current=$(certificates_checksum)
        [[ $current == "$loaded" ]] || kill -HUP "$server"
        loaded=$current
    done
}

# Kubernetes stops probing a pod that is being deleted, and would wait for its whole grace period.
# shellcheck disable=SC2317
stop_server() {
    kill -TERM "$server"
    sleep "$GOMSG_POD_KILL_SECONDS" && log "the server ignores SIGTERM; killing it" && kill -KILL "$server" &
}

for variable in GOMSG_KAFKA_LISTENERS GOMSG_RESP_ADVERTISE GOMSG_RESP_TLS_ADVERTISE; do
    expand_ordinal "$variable"
done
[[ -z ${GOMSG_POD_KUBERNETES_NODE:-} ]] || read_rack
# kubectl scale does not update the count. Pods that it adds expect the maximum, so they only join.
((GOMSG_CLUSTER_EXPECTED_NODES > ordinal)) || export GOMSG_CLUSTER_EXPECTED_NODES=64

checksum=$(certificates_checksum)
/usr/sbin/gomsgd "$@" &
server=$!
trap stop_server TERM INT
trap 'kill -HUP $server' HUP
undrain_after_restart &
forget_cancelled_scale_down &
delete_data_from_before_scale_down &
reload_renewed_certificates "$checksum" &

while kill -0 "$server" 2>/dev/null; do wait "$server"; done # a trapped signal interrupts the wait
wait "$server"
status=$?

if ((status == 3)); then
    log "this node was removed; its data moves to $removed_dir, and the next start joins as a new node"
    [[ ! -e $removed_dir ]] || mv "$removed_dir" "$removed_dir.$(date +%s)"
    mv "$GOMSG_DATA_DIR" "$removed_dir" && exit 0
fi
exit "$status"
