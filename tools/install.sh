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

# Prints python3, or the system's build of the same version if python3 is not optimized. pyenv's builds are not, and are slower.
default_python() {
  version='import ensurepip, sys, venv; print(sys.version_info[:2])'
  if ! python3 -c 'import sysconfig; print(sysconfig.get_config_var("CONFIG_ARGS"))' | grep -q enable-optimizations &&
    [ "$(/usr/bin/python3 -c "$version" 2>/dev/null || echo none)" = "$(python3 -c "$version" 2>/dev/null)" ]; then
    echo /usr/bin/python3
  else
    echo python3
  fi
}

# The programs of a .venv name its path, so those of a copy would install into the original.
has_own_pip() {
  grep -qF "$(pwd -P)/.venv/bin/" .venv/bin/pip && .venv/bin/pip --version
}

if [ -e .venv/.product ] && ! has_own_pip >/dev/null 2>&1; then
  echo "Removing .venv, which was moved, copied or damaged"
  rm -rf .venv
fi

if [ ! -x .venv/bin/python ] || [ ! -x .venv/bin/pip ]; then
  PYTHON=${PYTHON:-$(default_python)}
  "$PYTHON" -c 'import sys; sys.exit(not (3, 11) <= sys.version_info[:2] <= (3, 14))' ||
    fail "$PYTHON must be Python 3.11 to 3.14; name another with make PYTHON=/path/to/python3.11"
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
