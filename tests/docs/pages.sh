# The beginning of each page's shell (pages.py), and the functions that pages.toml uses.
[ $$ = 1 ] || { echo "this file needs namespaces of its own" >&2; exit 1; }
ip link set lo up
mount --bind "$HOME" "$HOME"
cd "$HOME"
printf "127.0.0.1 %s\n" localhost old node-1 node{1,2,3} {node,host}{1,2,3}.example > .hosts
mount --bind .hosts /etc/hosts
mount -o remount,bind,ro /

step() {  # LINE COMMAND; there is no terminal, so pages.toml adds --yes where a command would ask
    echo "=== line $1: $2"
    if eval "$2" <<< y > .output 2>&1; then result=passed; else result=failed; fi
    tail -n 15 .output
    printf '\n=== %s %s\n' $result "$1"
}

eventually() {
    local deadline=$((SECONDS + 120))
    until eval "$1" > /dev/null 2>&1; do ((SECONDS < deadline)) && sleep 0.5 || return 1; done
}

# --- ways to run a step

serves() {  # CONDITION COMMAND; it continues in the background until `interrupt`
    log=$(mktemp)
    bash -c "exec $2" > "$log" 2>&1 &
    server=$!
    eventually "! kill -0 $server || { $1; }" && kill -0 $server
    local status=$?
    cat "$log"
    return $status
}
interrupt() { kill $server; wait $server || true; }
follows() { local server; serves "grep -q '$1' \$log" "$2" && interrupt; }  # TEXT COMMAND
refuses() { ! eval "$2" > .refusal 2>&1; local status=$?; cat .refusal; ((status == 0)) && grep -q "$1" .refusal; }  # TEXT COMMAND
saves() { printf %s "$2" > "$1"; }
block_of_python() { python -c "${CONTEXT:-}"$'\n'"$1"$'\n'"${CHECK:-}"; }
block_of_sql() { psql -h "$SOCKETS" -U postgres -v ON_ERROR_STOP=1 "${2:-shop}" <<< "$1"; }
maria() { mariadb --no-defaults -S "$SOCKETS/socket" -u root <<< "$1"; }
curl() { command curl --fail-with-body "$@"; }
kafka-configs.sh() { $JAVA org.apache.kafka.tools.ConfigCommand "$@"; }
kafka-client-metrics.sh() { $JAVA org.apache.kafka.tools.ClientMetricsCommand "$@"; }

# --- what pages assume

memory() { serves 'grep -q "ready in memory" $log' "quorumlog local up --memory $*"; }
processes() { export QUORUMLOG_LOCAL_DIR=cluster; quorumlog local up --detach --timeout 300 --set session_timeout_ms=10000 "$@"; }
cluster() { memory "$@"; orders; }
ready() { curl -s "127.0.0.1:$((19291 + $1))/readyz"; }
cluster_id() { jq -r .cluster_id cluster/layout.json; }
schema() { echo '{"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "id", "type": "string"}'"${1:-}]}"; }

orders() {
    quorumlog topics create orders --partitions 8
    seq 40 | sed 's/.*/{"customer": "c&", "ship": {"country": "France"}}/' | quorumlog produce orders --key customer --header event-id=4711
}
fill() { seq 5020 | quorumlog produce orders --partition "$1"; }
