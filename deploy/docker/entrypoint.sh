#!/bin/sh
# Turns the variables of a container into a `tsoracle serve` command. Their names are those of the
# image of tsoracle in Rust; deploy/README.md has the table. Arguments that begin with a dash are
# added to that command; any others are a command of their own: `docker run IMAGE status`.
set -eu

case "${1:--}" in
-*) ;;
*) exec tsoracle "$@" ;;
esac

fail() {
  echo "error: $1" >&2
  exit 2
}
# In the form of the server's own log lines.
note() {
  printf '{"level":"warn","time":"%s","event":"%s","msg":"%s"}\n' \
    "$(date -u +%Y-%m-%dT%H:%M:%S.000Z)" container-variable "$1" >&2
}

data="${DATA_DIR:-/data}"
driver="${DRIVER:-}"
if [ -z "$driver" ]; then
  # Several single nodes behind one service would each grant the same numbers.
  [ -z "${REPLICAS:-}${STATEFULSET_NAME:-}" ] || fail "DRIVER is missing: file, or paxos for a cluster"
  driver="file"
fi

# The arguments before these, if any, come last: they take precedence.
set -- --listen "0.0.0.0:${TSO_PORT:-50551}" "$@"
[ -z "${WINDOW_AHEAD:-}" ] || set -- --window-ahead "$WINDOW_AHEAD" "$@"
[ -z "${FAILOVER_ADVANCE:-}" ] || set -- --failover-advance "$FAILOVER_ADVANCE" "$@"

if [ "${NO_METRICS:-false}" = true ]; then
  set -- --no-metrics "$@"
else
  set -- --metrics-listen "${METRICS_LISTEN:-0.0.0.0:9551}" "$@"
fi

# The original takes a filter such as `info,tsoracle_server=debug`, in upper or lower case, and info
# where it cannot read it. Here a level is for everything.
level="$(printf %s "${LOG_LEVEL:-info}" | tr '[:upper:]' '[:lower:]')"
level="${level%%,*}"
case "$level" in
debug | info | warn | error | silent) ;;
trace) level=debug ;;
off) level=silent ;;
*)
  note "LOG_LEVEL does not begin with trace, debug, info, warn, error or off: info is used"
  level=info
  ;;
esac
set -- --log "$level" "$@"

tls="${TLS_DIR:-}"
if [ -n "$tls" ]; then
  # Without this check a Secret that is not mounted would turn encryption off.
  [ -r "$tls/tls.crt" ] || fail "TLS_DIR is $tls, but $tls/tls.crt cannot be read"
  set -- --tls-cert "$tls/tls.crt" --tls-key "$tls/tls.key" "$@"
  [ "${CLIENT_MTLS:-false}" != true ] || set -- --tls-client-ca "$tls/ca.crt" "$@"
fi

case "$driver" in
file)
  [ -z "${ADMIN_PORT:-}" ] || note "ADMIN_PORT has no effect: a single node has no such port"
  exec tsoracle serve file --state-dir "$data" "$@"
  ;;
openraft | paxos) ;;
*) fail "DRIVER is \"$driver\", but must be file, paxos or openraft" ;;
esac

[ "$driver" = paxos ] || note "DRIVER openraft: the node runs the replicated log of this package"
# A volume of the original's openraft driver: an empty log beside it would grant its numbers again.
[ ! -e "$data/raft" ] ||
  fail "$data/raft holds the data of another program: carry it over with tsoracle takeover (docs/operations/migrating-from-rust.md)"
# The volume of a single node: its data moves to the first node of the cluster. Its old files may be
# deleted then.
for name in "$data"/wal-*.seg "$data/node"; do
  [ -e "$name" ] || continue
  set -- --move-from "$data" "$@"
  data="$data/node"
  break
done
for name in REPLICAS STATEFULSET_NAME PEER_SERVICE POD_NAMESPACE; do
  eval "[ -n \"\${$name:-}\" ]" || fail "$name is missing: a cluster needs it"
done

# Pods are named <statefulset>-<ordinal>; nodes count from 1.
pod="${POD_NAME:-$(hostname)}"
ordinal="${pod##*-}"
case "$REPLICAS" in '' | *[!0-9]*) fail "REPLICAS is \"$REPLICAS\", but must be a number" ;; esac
case "$ordinal" in
'' | *[!0-9]*) fail "the host is called \"$pod\", but must end in the number of its pod: NAME-0" ;;
esac

host_of() {
  echo "$STATEFULSET_NAME-$1.$PEER_SERVICE.$POD_NAMESPACE.svc.${CLUSTER_DOMAIN:-cluster.local}"
}
peers=
clients=
members=
i=0
while [ "$i" -lt "$REPLICAS" ]; do
  host="$(host_of "$i")"
  i=$((i + 1))
  peers="$peers${peers:+,}$i=$host:${PEER_PORT:-51001}"
  clients="$clients${clients:+,}$i=$host:${TSO_PORT:-50551}"
  members="$members${members:+,}$host:${PEER_PORT:-51001}"
done

if [ "$REPLICAS" -eq 1 ]; then
  # On an empty volume, pod 0 would begin a new cluster beside the one that others had joined.
  [ "$ordinal" -eq 0 ] || fail "REPLICAS is 1, so $pod has no cluster to join: set the number of pods"
  set -- --init "$@"
else
  # On an empty volume, a node joins the cluster if there is one.
  set -- --join "$members" "$@"
fi
if [ "$ordinal" -lt "$REPLICAS" ]; then
  set -- --node-id "$((ordinal + 1))" --peers "$peers" --tso-peers "$clients" "$@"
else
  host="$(host_of "$ordinal")"
  set -- --peer-advertise "$host:${PEER_PORT:-51001}" --advertise "$host:${TSO_PORT:-50551}" "$@"
fi

if [ -n "$tls" ]; then
  set -- --peer-tls-cert "$tls/tls.crt" --peer-tls-key "$tls/tls.key" \
    --peer-tls-ca "$tls/ca.crt" "$@"
elif [ "${ALLOW_INSECURE_PEER:-false}" = true ]; then
  set -- --allow-insecure-peer "$@"
fi
case "${ADMIN_PORT:-}" in
'') ;;
*[!0-9]*) note "ADMIN_PORT has no effect: it is no number" ;; # Kubernetes sets it for a service "admin"
*) set -- --admin-listen "127.0.0.1:$ADMIN_PORT" "$@" ;;
esac

exec tsoracle serve paxos --data-dir "$data" --peer-listen "0.0.0.0:${PEER_PORT:-51001}" "$@"
