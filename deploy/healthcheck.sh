#!/bin/bash
# The health check of the image: prints the node's response to /readyz, and succeeds if the node is ready.
#
# It runs every few seconds, and the start of a Python would cost more CPU time than an idle node. So it uses only builtins of bash,
# unless the port needs TLS. It ignores http_proxy: a proxy cannot reach this container's loopback interface.
set -eu
port=${QUORUMLOG_HTTP_LISTEN##*:}
needs_tls=${QUORUMLOG_HTTP_TLS:-false}
request=$'GET /readyz HTTP/1.0\r\n\r\n'

if [[ ${needs_tls,,} == *true* ]]; then
  # The certificate is not verified, because the node is in this container.
  response=$(python -I -S -c '
import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE
with context.wrap_socket(socket.create_connection((b"127.0.0.1", int(sys.argv[1])), timeout=3)) as connection:
    connection.sendall(sys.argv[2].encode())
    sys.stdout.buffer.write(connection.makefile("rb").read())
' "$port" "$request")
else
  exec 3<>"/dev/tcp/127.0.0.1/$port"
  printf %s "$request" >&3
  read -r -t 3 -N 65536 response <&3 || true # the status is not 0 at the end of the response
fi

response=${response:-no response within 3 seconds}
echo "${response#*$'\r\n\r\n'}"
[[ $response == HTTP/1.?\ 200* ]]
if [[ -n ${QUORUMLOG_APPLY:-}${KAFKA_CREATE_TOPICS:-} && ! -e /dev/shm/quorumlog-prepared ]]; then
  echo "the first topics do not exist yet: see the container's log"
  exit 1
fi
