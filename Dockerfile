# One quorumlog node. Its settings are environment variables, QUORUMLOG_<SETTING>; docker-compose.yml shows a cluster of three.
# Without variables, it is a node for development with the console: see docs/guides/connect.md.
# It also takes the place of Kafka's images, with their variables: see docs/features/kafka-image.md.
# Where no image registry can be reached, BASE_IMAGE may be any Debian 12 image with pip, and Python 3.14 and its headers.
ARG BASE_IMAGE=python:3.14-slim-bookworm

FROM ${BASE_IMAGE} AS build
WORKDIR /src
RUN python -c "import sys; sys.exit(None if sys.version_info[:2] == (3, 14) else 'BASE_IMAGE needs Python 3.14: ' + sys.version)"
RUN apt-get update -qq -o Acquire::Languages=none \
    && apt-get install -qq --no-install-recommends binutils gcc libc6-dev netcat-openbsd && rm -rf /var/lib/apt/lists /var/cache/apt \
    && useradd --uid 10001 --no-create-home --shell /usr/sbin/nologin quorumlog \
    && python -m venv --without-pip /opt/quorumlog
# The dependencies make a layer of their own: a change of our code does not download them again.
COPY pyproject.toml constraints.txt deploy/image-root.sh ./
# For an image that also runs the commands with these names: --build-arg EXTRAS=outbox,cdc,projections
ARG EXTRAS=
# Several wheels have symbols for debuggers, over 30 MB in all. Named volumes inherit the owner of the directories that they cover.
RUN python -c "import sys, tomllib; project = tomllib.load(open('pyproject.toml', 'rb'))['project']; \
extras = [project['optional-dependencies'][name] for name in sys.argv[1].replace(',', ' ').split()]; \
print(*sum(extras, project['dependencies']), sep='\n')" "image,$EXTRAS" > requirements.txt \
    && pip --python /opt/quorumlog install --no-cache-dir --disable-pip-version-check --use-pep517 -c constraints.txt -r requirements.txt \
    && (cd /opt/quorumlog/lib/*/site-packages && strip uvloop/*.so fastavro/*.so obstore/*.so rocksdict/*.so \
        yaml/*.so msgpack/*.so cryptography/hazmat/bindings/*.so \
        && find . -type d -name tests -prune -exec rm -r {} +) \
    && bash image-root.sh /opt/quorumlog /image \
    && install -d -o quorumlog -m 0700 /image/certs /image/home/quorumlog /image/var/lib/quorumlog
COPY . .
RUN pip --python /opt/quorumlog install --no-cache-dir --disable-pip-version-check --no-deps . \
    && /opt/quorumlog/bin/python -c "import sys, quorumlog.compiled as c; sys.exit(None if c.is_compiled() else 'mypyc has failed')" \
    && cp deploy/container.sh deploy/healthcheck.sh /opt/quorumlog \
    && bash deploy/kafka-paths.sh /kafka-paths

# Of the base, the image has only what deploy/image-root.sh has copied.
FROM scratch
COPY --from=build /image /
COPY --from=build /opt/quorumlog /opt/quorumlog
COPY --from=build /kafka-paths /
ENV PATH=/opt/quorumlog/bin:/usr/local/bin:/usr/bin \
    LANG=C.UTF-8 \
    PYTHONUNBUFFERED=1 \
    QUORUMLOG_IN_IMAGE=yes \
    QUORUMLOG_DATA_DIR=/var/lib/quorumlog \
    QUORUMLOG_CERTS_DIR=/certs \
    QUORUMLOG_HTTP_LISTEN=0.0.0.0:9292
USER quorumlog
VOLUME ["/var/lib/quorumlog"]
STOPSIGNAL SIGTERM
# Most of a check's CPU time goes into Docker's start of a process, so the interval decides what the check costs.
HEALTHCHECK --interval=10s --timeout=4s --start-period=15s --retries=3 CMD ["bash", "/opt/quorumlog/healthcheck.sh"]
CMD ["sh", "/opt/quorumlog/container.sh"]
