#!/bin/bash
# kafka-paths.sh ROOT: creates in ROOT the paths that set-ups for Kafka's images use. The Dockerfile runs it.
set -euo pipefail
root=$1

script() { # PATH BODY; for bash, which passes on variables with a dot or a hyphen in their names
  printf '#!/bin/bash\n%s\n' "$2" | install -D -m 0755 /dev/stdin "$root$1"
}

# Kafka's tools, with and without .sh, where cp-kafka, apache/kafka and bitnami/kafka have them.
tool() { # NAME BODY
  script "/usr/bin/$1" "$2"
  ln -s "$1" "$root/usr/bin/$1.sh"
  ln -s "/usr/bin/$1" "$root/opt/kafka/bin/$1.sh"
}
mkdir -p "$root"/opt/{kafka/bin,bitnami/kafka/config}
ln -s /opt/kafka/bin "$root/opt/bitnami/kafka/bin"
for name in $(/opt/quorumlog/bin/python -P -m quorumlog.cli.kafka_tools --names); do
  tool "$name" "exec /opt/quorumlog/bin/python -P -m quorumlog.cli.kafka_tools $name \"\$@\""
done
start='exec bash /opt/quorumlog/container.sh'
tool kafka-server-start "$start \"\$@\""
tool kafka-storage 'exec /opt/quorumlog/bin/python -P -m quorumlog.cli.container.storage "$@"'

# The images' own commands, which Testcontainers and many a `command:` call.
for path in /etc/kafka/docker/run /etc/confluent/docker/launch /opt/bitnami/scripts/kafka/run.sh /run.sh /usr/bin/start-kafka.sh; do
  script "$path" "$start"
done
for path in /opt/bitnami/scripts/kafka/entrypoint.sh /entrypoint.sh /__cacert_entrypoint.sh; do
  script "$path" 'exec "$@"'
done
for path in /etc/confluent/docker/{bash-config,configure,ensure} /opt/bitnami/scripts/kafka/setup.sh; do
  script "$path" '# A node needs no preparation.'
done
script /etc/confluent/docker/run 'cd /etc/confluent/docker && ./configure && ./ensure && cd - >/dev/null && exec /etc/confluent/docker/launch'
chown -R quorumlog "$root/etc/confluent/docker" # set-ups append their own commands to these scripts

# A named volume inherits the mode of the directory that it covers, and set-ups choose their own `user:`.
install -d -m 1777 "$root"/{tmp,opt/kafka,var/lib/kafka{,/data},bitnami{,/kafka{,/data}},kafka,tmp/{kafka-logs,kraft-combined-logs}}
