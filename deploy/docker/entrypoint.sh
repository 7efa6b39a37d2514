#!/bin/sh
# Builds a `tsoracle serve` command from the container's environment variables, which have the same
# names as in the Rust tsoracle image (see docs/operations/docker.md). Arguments that start with a
# dash are appended to that command. Other arguments run as a separate command, as in
# `docker run IMAGE status`.
set -eu

case "${1:--}" in
-*) ;;
*) exec tsoracle "$@" ;;
esac

fail() {
  echo "error: $1" >&2
  exit 2
}
# Logs a warning in the same format as the server.
note() {
  printf '{"level":"warn","time":"%s","event":"%s","msg":"%s"}\n' \
    "$(date -u +%Y-%m-%dT%H:%M:%S.000Z)" container-variable "$1" >&2
}

data="${DATA_DIR:-/data}"
driver="${DRIVER:-}"
if [ -z "$driver" ]; then
  # Several single servers behind one service would each grant the same numbers.
  [ -z "${REPLICAS:-}${STATEFULSET_NAME:-}" ] || fail "DRIVER is missing: set it to paxos for a cluster, or to file for a single server"
  [ -z "${TSORACLE_POSTGRES_URL:-}" ] || fail "DRIVER is missing: set it to postgres to use TSORACLE_POSTGRES_URL"
  driver="file"
fi

# Options are prepended, so that the container's own arguments come last and take precedence.
set -- --listen "0.0.0.0:${TSO_PORT:-50551}" "$@"
[ -z "${WINDOW_AHEAD:-}" ] || set -- --window-ahead "$WINDOW_AHEAD" "$@"
[ -z "${FAILOVER_ADVANCE:-}" ] || set -- --failover-advance "$FAILOVER_ADVANCE" "$@"

if [ "${NO_METRICS:-false}" = true ]; then
  set -- --no-metrics "$@"
else
  set -- --metrics-listen "${METRICS_LISTEN:-0.0.0.0:9551}" "$@"
fi

# Rust tsoracle accepts a case-insensitive filter such as `info,tsoracle_server=debug`, and falls
# back to info if the filter is invalid. This server has one global level, so only the first part
# is used.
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
fi
client_ca="${CLIENT_CA_FILE:-}"
if [ -n "$tls" ] && [ "${CLIENT_MTLS:-false}" = true ]; then
  # The nodes' CA stays trusted, because commands in the container and forwarded HTTP requests
  # present the node's certificate.
  if [ -z "$client_ca" ] || [ -e "$tls/ca.crt" ]; then
    client_ca="${client_ca:+$client_ca,}$tls/ca.crt"
  fi
  set -- --tls-client-ca "$client_ca" "$@"
elif [ -n "$client_ca" ]; then
  fail "CLIENT_CA_FILE is set, but no client would be checked: also set TLS_DIR and CLIENT_MTLS=true"
fi

case "$driver" in
file)
  [ -z "${ADMIN_PORT:-}" ] || note "ADMIN_PORT has no effect: a single server has no admin port"
  exec tsoracle serve file --state-dir "$data" "$@"
  ;;
postgres)
  # The database knows nothing of the numbers that were granted from this volume.
  for name in "$data"/wal-*.seg "$data/ENGINE" "$data/node" "$data/state" "$data/raft"; do
    [ ! -e "$name" ] ||
      fail "$name belongs to another driver: export and import its state, then remove the volume (docs/operations/postgres.md)"
  done
  [ -z "${ADMIN_PORT:-}" ] || note "ADMIN_PORT has no effect: a server on PostgreSQL has no admin port"
  exec tsoracle serve postgres "$@"
  ;;
openraft | paxos) ;;
*) fail "DRIVER is \"$driver\", but must be file, postgres, paxos or openraft" ;;
esac

[ "$driver" = paxos ] || note "DRIVER openraft is treated as paxos"
# Refuse a volume of Rust tsoracle's openraft driver. A new, empty log would repeat its numbers.
[ ! -e "$data/raft" ] ||
  fail "$data/raft contains the data of a Rust tsoracle cluster: migrate it with tsoracle takeover (docs/operations/migrating-from-rust.md)"
# If the volume belonged to a single server, move its data to the first node of the cluster. The old
# files may have been deleted after the move, so also check for the new directory.
for name in "$data"/wal-*.seg "$data/node"; do
  [ -e "$name" ] || continue
  set -- --move-from "$data" "$@"
  data="$data/node"
  break
done
for name in REPLICAS STATEFULSET_NAME PEER_SERVICE POD_NAMESPACE; do
  eval "[ -n \"\${$name:-}\" ]" || fail "$name is missing: it is required for a cluster"
done

# Pods are named <statefulset>-<ordinal>. Ordinals start at 0, and node IDs at 1.
pod="${POD_NAME:-$(hostname)}"
ordinal="${pod##*-}"
case "$REPLICAS" in '' | *[!0-9]*) fail "REPLICAS is \"$REPLICAS\", but must be a number" ;; esac
case "$ordinal" in
'' | *[!0-9]*) fail "the pod name is \"$pod\", but must end in an ordinal, as in NAME-0: set POD_NAME" ;;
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
  # With --init, pod 0 starts a new cluster if its volume is empty. If other pods had joined the old
  # cluster, there would then be two.
  [ "$ordinal" -eq 0 ] || fail "REPLICAS is 1, so $pod has no cluster to join: set REPLICAS to the number of pods"
  set -- --init "$@"
else
  # On an empty volume, a node joins the cluster if it already exists.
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
*[!0-9]*) note "ADMIN_PORT has no effect: it is not a number" ;; # Kubernetes sets it for a service "admin"
*) set -- --admin-listen "127.0.0.1:$ADMIN_PORT" "$@" ;;
esac

exec tsoracle serve paxos --data-dir "$data" --peer-listen "0.0.0.0:${PEER_PORT:-51001}" "$@"
