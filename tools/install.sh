#!/bin/sh
# Installs packages into .venv, which it creates if necessary. The Makefile runs it, with the arguments of `pip install`.
#
# uv needs a tenth of pip's time, so it is installed first if the machine lacks it. uv does not read pip's settings. If these name
# another index, or if uv cannot do the work, pip does it.
set -eu
PYTHON=${PYTHON:-python3}

fail() {
  echo "make: $1" >&2
  exit 1
}

if [ ! -x .venv/bin/python ] || [ ! -x .venv/bin/pip ]; then
  "$PYTHON" -c 'import sys; sys.exit(not (3, 11) <= sys.version_info[:2] <= (3, 14))' ||
    fail "$PYTHON must be Python 3.11 to 3.14; name another with make PYTHON=/path/to/python3.11"
  "$PYTHON" -c 'import ensurepip, venv' 2>/dev/null ||
    fail "$PYTHON cannot make virtual environments; on Debian and Ubuntu: apt-get install python3-venv"
  echo "Creating .venv"
  "$PYTHON" -m venv .venv
fi

pip_install() {
  .venv/bin/pip install --quiet --disable-pip-version-check --use-pep517 "$@"
}

PATH=$PATH:$PWD/.venv/bin
if ! command -v uv >/dev/null && ! .venv/bin/pip config list | grep -qE 'index-url|no-index'; then
  pip_install --only-binary :all: uv || true
fi

echo "Installing $*"
if command -v uv >/dev/null; then
  uv pip install --quiet --python .venv/bin/python "$@" && exit
  echo "uv has failed, so pip tries. That takes a few minutes." >&2
fi
pip_install "$@"
