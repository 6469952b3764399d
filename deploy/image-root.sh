#!/bin/bash
# image-root.sh VENV ROOT: copies into ROOT what the virtual environment needs of this Debian system. The Dockerfile runs it.
# Python tells where it is installed: in /usr/local in the official images, in /usr on plain Debian.
set -euo pipefail
venv=$1 root=$2
cd / # elsewhere, `cp -a --parents` of coreutils 9.1 fails on absolute paths

tools=(
  sh cat rm seq sleep # container.sh, docker-compose.secure.yml, local/scratch.py
  bash awk grep tar   # Testcontainers waits for ports with them; `kubectl cp` needs tar
  nc hostname cut sed sort timeout touch tr wc xargs # health checks and start scripts that were written for Kafka's images
  chmod cp date df du echo env getent head id ls mkdir mv tail true # for operators
)
data=( # as far as the base has them
  /etc/{passwd,group,nsswitch.conf,host.conf,services,protocols,ld.so.cache,debian_version,os-release} /usr/lib/os-release
  /etc/ssl/{certs,openssl.cnf} /usr/lib/ssl /usr/{,local/}share/ca-certificates
  /usr/lib/locale/C.utf8 /usr/share/{zoneinfo,common-licenses} /lib/terminfo
)
unused=( # of the standard library
  site-packages sitecustomize.py 'config-3.*' ensurepip distutils lib2to3 pydoc_data
  test '_test*' idlelib '*tkinter*' 'turtle*' 'nis.*' '_dbm.*' '*.opt-?.pyc'
)

# Python. The official images have no bytecode, and a container cannot store any: each start would compile again.
python=$(realpath "$venv/bin/python")
stdlib=$("$python" -c "import sysconfig; print(sysconfig.get_path('stdlib'))")
mkdir "$root"
tar -c -C / "${unused[@]/#/--exclude=}" "${stdlib#/}" "${python#/}" | tar -x -C "$root"
find -L "${python%/*}" -maxdepth 1 -samefile "$python" -xtype l -exec cp -a --parents -t "$root" {} +
"$python" -m compileall -q -j 0 -d "$stdlib" "$root$stdlib"

# The tools, and the shared libraries that they, Python or any module load.
programs=$(type -P "${tools[@]}")
modules=$(find "$root$stdlib" -name '*.so' -printf "$stdlib/%P\n") # the originals: they may find libraries by a relative path
libraries=$(find "$python" $programs $modules "$venv" \( -name '*.so' -o -path '/usr/*' \) -exec ldd {} + |
  grep -oP '/\S+(?= \(0x)' | grep -v "^$venv/" | xargs realpath --no-symlinks | sort -u)
cp --dereference --parents $programs $libraries "$root"
ln -s usr/bin "$root/bin"

authorities=$("$python" -c "import ssl; print(ssl.get_default_verify_paths().openssl_cafile)")
for path in "${data[@]}" "$authorities"; do
  [ ! -e "$path" ] || cp -a --parents "$path" "$root"
done
install -d -m 1777 "$root/tmp" "$root/var/tmp"

# The versions of the Debian packages, for vulnerability scanners, and their licences. dpkg knows some files without /usr.
packages=$(realpath "$python" $programs $libraries | sed '\|^/usr/local/|d; s|^/usr|*|' | xargs dpkg --search |
  grep -v '^diversion' | cut -d: -f1 | sort -u)
dpkg --status $packages | install -D -m 0644 /dev/stdin "$root/var/lib/dpkg/status"
for path in $(printf '/usr/share/doc/%s/copyright ' $packages); do
  [ ! -e "$path" ] || cp --dereference --parents "$path" "$root"
done
