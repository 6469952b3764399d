#!/bin/sh
# Installs packages into .venv, which it creates if necessary. The Makefile runs it, with the arguments of `pip install`.
#
# uv needs a tenth of pip's time, so it is installed first if the machine lacks it. uv does not read pip's settings. If these name
# another index or a proxy, or if uv cannot do the work, pip does it.
set -eu

fail() {
  echo "make: $1" >&2
  exit 1
}

VERSION=$(cat "$(dirname "$0")/../.python-version")

is_supported() {
  "$1" -c 'import sys; sys.exit("%d.%d" % sys.version_info[:2] != sys.argv[1])' "$VERSION" 2>/dev/null
}

# Prints the name of the project's Python. python3 may be a later version, for which RocksDB has no build yet.
default_python() {
  if is_supported "python$VERSION"; then echo "python$VERSION"; else echo python3; fi
}

# The programs of a .venv name its path, so those of a copy would install into the original.
has_own_pip() {
  grep -qF "$(pwd -P)/.venv/bin/" .venv/bin/pip && .venv/bin/pip --version
}

if [ -e .venv/.product ] && ! has_own_pip >/dev/null 2>&1; then
  echo "Removing .venv, which was moved, copied or damaged"
  rm -rf .venv
fi

if [ -e .venv/.product ] && ! is_supported .venv/bin/python; then
  echo "Removing .venv, which does not have Python $VERSION"
  rm -rf .venv
fi

if [ ! -x .venv/bin/python ] || [ ! -x .venv/bin/pip ]; then
  PYTHON=${PYTHON:-$(default_python)}
  is_supported "$PYTHON" || fail "$PYTHON must be Python $VERSION; name another with make PYTHON=/path/to/python$VERSION"
  "$PYTHON" -c 'import ensurepip, venv' 2>/dev/null ||
    fail "$PYTHON cannot make virtual environments; on Debian and Ubuntu: apt-get install python3-venv"
  echo "Creating .venv with $PYTHON"
  "$PYTHON" -m venv .venv
fi

pip_install() {
  .venv/bin/pip install --quiet --disable-pip-version-check --use-pep517 "$@"
}

# Whether pip is configured for a source of packages that uv would not know of.
only_pip_knows_the_index() {
  .venv/bin/pip config list | grep -qE 'index-url|no-index|proxy' && ! env | grep -qE '^UV_[A-Z_]*INDEX'
}

PATH=$PATH:$PWD/.venv/bin

# An interrupted installation can leave a package with its metadata and without its files, which both installers accept. So each
# command leaves a marker until it has succeeded, and everything is installed again while there is one.
echo "Installing $*"
marker=.venv/.unfinished-$(echo "$*" | cksum | cut -d ' ' -f 1)
if ls .venv/.unfinished-* >/dev/null 2>&1; then
  set -- --force-reinstall "$@"
fi
touch "$marker"

if ! only_pip_knows_the_index; then
  command -v uv >/dev/null || pip_install --only-binary :all: -c constraints.txt uv || true
  command -v uv >/dev/null && uv pip install --quiet --python .venv/bin/python "$@" && rm "$marker" && exit
  echo "uv has failed, so pip tries. That takes a few minutes." >&2
fi
pip_install "$@"
rm "$marker"
