#!/bin/sh
# What a container does: format the data directory unless it is, then run the node, and end as it ends.
# Without the variables of a cluster, it follows Kafka's settings, or runs one node for development. An argument names Kafka's
# server.properties.
#
# An empty directory is formatted for a new cluster only. In a cluster that exists, an empty volume is one that was lost: the node waits
# until QUORUMLOG_REPLACED_DISK=yes says that this is known.
#
# The kernel drops signals that process 1 has no handler for, and a Python process has none in its first second: as process 1
# the node would not see a `docker stop` that comes early, and be killed 30 seconds later. So this shell is process 1.
set -eu

child=
stopped=
interrupted=
stop() {
  stopped=yes
  interrupted=yes
  [ -z "$child" ] || kill -TERM "$child" 2>/dev/null || true
}
trap stop TERM INT

run() { # COMMAND...: its status, also when a signal interrupts the waiting
  "$@" &
  child=$!
  [ -z "$stopped" ] || kill -TERM "$child" 2>/dev/null || true
  interrupted=
  status=0
  wait "$child" || status=$?
  # A wait that was interrupted has told the signal's number; the next one tells the status, or 127 if that was told already.
  while [ -n "$interrupted" ]; do
    interrupted=
    again=0
    wait "$child" 2>/dev/null || again=$?
    [ "$again" = 127 ] || status=$again
  done
  child=
  return "$status"
}

format_for=new-cluster
case ${QUORUMLOG_REPLACED_DISK:-no} in
  yes) format_for=any-cluster ;;
  no | false) ;;
  *) echo "warning: QUORUMLOG_REPLACED_DISK is ignored, because only the value 'yes' confirms a replaced disk" >&2 ;;
esac

# A node of our own cluster that needs no first topics starts directly.
if [ -z "${QUORUMLOG_CLUSTER_ID:-}" ] || [ -z "${QUORUMLOG_NODE_ID:-}" ] || [ -z "${QUORUMLOG_VOTERS:-}" ] \
  || [ -n "${QUORUMLOG_APPLY:-}${KAFKA_CREATE_TOPICS:-}$*" ]; then
  run python -P -m quorumlog.cli.container --format "$format_for" "$@"
  exit
fi

if [ -d "${QUORUMLOG_DATA_DIR:-}" ] && [ ! -w "$QUORUMLOG_DATA_DIR" ]; then
  echo "Error: cannot write to $QUORUMLOG_DATA_DIR. The image runs as user 10001, unless --user names another." \
    "For a bind mount, run 'sudo chown -R 10001 DIRECTORY' on the host, and do not mount it read-only. Or use a named volume." >&2
  exit 1
fi
run python -m quorumlog.node run --format "$format_for"
