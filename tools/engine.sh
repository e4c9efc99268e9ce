#!/bin/bash
# A Docker engine for the tests of the Dockerfile and the chart, on a machine that has none.
#
#   engine.sh fetch [CHECKOUT]     get the programs, make the stand-in base image, and get what CHECKOUT's Dockerfile installs
#   engine.sh start DIR [CHECKOUT] fetch if needed, then start an engine whose state is in DIR
#   engine.sh run DIR COMMAND...   run COMMAND on the engine's "host": `docker`, `docker compose` and published ports work there
#   engine.sh network DIR          print the path of the host's network namespace
#   engine.sh stop DIR             end the engine and all its containers at once, like a power cut; images and volumes stay in DIR
#
# Needs root, micromamba and `make setup-system` on Debian with cgroup v1, or exits 2. Downloads are kept in .build/engine.
# The host is a set of namespaces (network, mounts, processes, cgroups) with no route out, and its own /run and /mnt. Builds get their
# Debian packages and wheels from a folder that `fetch` filled through this machine's apt and .venv's pip. Its cgroups lie below the caller's.
set -eu
SELF=$(realpath "$0")
BUILD=${SELF%/*/*}/.build
CACHE=$BUILD/engine
PYTHON=${SELF%/*/*}/.venv/bin/python
BRIDGE=172.17.0.1
cannot() { echo "engine: $*" >&2; exit 2; }
quietly() { "$@" >>"$CACHE/log" 2>&1 || { tail -5 "$CACHE/log" >&2; cannot "failed: $*"; }; }

programs() {  # unpacked, not installed, so that no service of the machine appears
    [ -e "$CACHE/programs.done" ] && return
    command -v micromamba >/dev/null || cannot "micromamba is missing"
    [ -n "$(apt-cache show docker.io 2>/dev/null)" ] || quietly apt-get update
    mkdir -p "$CACHE/unpack" "$CACHE/bin" "$CACHE/plugins"
    (cd "$CACHE/unpack" && quietly apt-get download docker.io containerd runc && for each in *.deb; do dpkg -x "$each" .; done)
    find "$CACHE"/unpack/usr/{bin,sbin} -type f -exec mv -t "$CACHE/bin" {} +
    ln -sf "$(command -v tini-static)" "$CACHE/bin/docker-init"
    rm -rf "$CACHE/unpack"
    # Newer versions of these two refuse the engine of Debian 12.
    quietly micromamba create -y -r "$CACHE/mamba" -p "$CACHE/conda" --override-channels -c conda-forge 'docker-compose=2' 'docker-buildx<0.30'
    for each in docker-compose docker-buildx; do ln -sf "$(find "$CACHE/conda" -name $each -type f -executable | head -1)" "$CACHE/plugins/$each"; done
    touch "$CACHE/programs.done"
}

in_base() { unshare --mount sh -c 'mount --rbind /dev "$0/dev" && exec chroot "$0" "$@"' "$CACHE/base" "$@"; }

ask() { "$PYTHON" -c "import os, sys, sysconfig; print($1)"; }

add_python() {  # put the interpreter of .venv into the base, at its own path, and make it the `python3` there
    local program stdlib each
    program=$(realpath "$PYTHON"); stdlib=$(ask 'sysconfig.get_path("stdlib")')
    if [ "$(ask sys.base_prefix)" = /usr ]; then
        quietly in_base env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${program##*/}"-{venv,dev}
    else
        tar -c --dereference --absolute-names --exclude="$stdlib"/{site-packages,test} "$program" "$stdlib" "$(ask 'sysconfig.get_path("include")')" \
            | quietly tar -xC "$CACHE/base"
        for each in $(ldd "$program" "$stdlib"/lib-dynload/*.so | awk '$3 ~ /^\// {print $3}' | xargs realpath --no-symlinks | sort -u); do
            [ -e "$CACHE/base$each" ] || install -D "$each" "$CACHE/base$each"
        done
        chmod 755 "$CACHE/base/root"  # it may lie there, and dfs does not run as root
    fi
    ln -sf "$program" "$CACHE/base/usr/local/bin/python3"
}

base_id() { { ask 'os.path.realpath(sys.executable), sys.version'; cat "$BUILD/system/var/lib/dpkg/status"; declare -f add_python base; } | cksum | cut -d' ' -f1; }

base() {  # the small system of `make setup-system` with the interpreter of .venv, in place of the Dockerfile's base image
    local archive=$CACHE/base-$(base_id).tar
    [ -e "$archive" ] && return
    rm -rf "$CACHE"/{base,base*.tar,over,served,packages-*.done}  # they were made for another base
    quietly cp -a "$BUILD/system" "$CACHE/base"
    cp /etc/hosts /etc/resolv.conf "$CACHE/base/etc/"
    echo force-unsafe-io >"$CACHE/base/etc/dpkg/dpkg.cfg.d/quick"
    quietly in_base apt-get update
    quietly in_base env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates netbase tzdata
    add_python
    quietly in_base apt-get clean
    local over=$CACHE/over
    mkdir -p "$over/etc/apt/apt.conf.d"
    echo "deb [trusted=yes] http://$BRIDGE:8099/debs ./" >"$over/etc/apt/sources.list"
    echo 'DPkg::Post-Invoke { "rm -f /var/cache/apt/archives/*.deb /var/cache/apt/*.bin"; }; Dir::Cache::pkgcache ""; Dir::Cache::srcpkgcache "";' >"$over/etc/apt/apt.conf.d/clean"
    printf '[global]\nno-index = true\nfind-links = http://%s:8099/wheels/\ntrusted-host = %s\n' $BRIDGE $BRIDGE >"$over/etc/pip.conf"
    tar -C "$CACHE/base" -cf "$CACHE/base.part" --exclude=./dev/* --exclude=./etc/{hosts,resolv.conf,apt/sources.list} \
        --exclude='./var/lib/apt/lists/*_*' --exclude='./var/cache/apt/*.bin' --exclude=./usr/share/{doc,man,locale,info}/* .
    tar -C "$over" -rf "$CACHE/base.part" ./etc/pip.conf ./etc/apt/sources.list ./etc/apt/apt.conf.d/clean
    mv "$CACHE/base.part" "$archive"
}

packages() {  # what the Dockerfile of a checkout asks apt and pip for
    local wanted debs wheels
    wanted=$("$PYTHON" - "$1" <<'PY'
import re, sys, tomllib
text = open(f"{sys.argv[1]}/Dockerfile").read().replace("\\\n", " ")
project = tomllib.load(open(f"{sys.argv[1]}/pyproject.toml", "rb"))
print(*(word for line in re.findall(r"apt-get install([^&;|\n]*)", text) for word in line.split() if word[0] != "-"))
extras = [name for found in re.findall(r"pip install[^\n]*?\[([\w,-]+)\]", text) for name in found.split(",")]
optional = [each for name in extras for each in project["project"]["optional-dependencies"][name]]
print(*project["build-system"]["requires"], *project["project"]["dependencies"], *optional, "setuptools", "wheel", sep="\n")
PY
    ) || cannot "no Dockerfile or pyproject.toml in $1"
    local mark=$CACHE/packages-$(cksum <<<"$wanted" | cut -d' ' -f1).done
    [ -e "$mark" ] && return
    debs=$(head -1 <<<"$wanted"); wheels=$(tail -n +2 <<<"$wanted")
    mkdir -p "$CACHE"/served/{debs,wheels}
    quietly in_base apt-get update
    quietly in_base apt-get install -y --download-only --no-install-recommends $debs
    find "$CACHE/base/var/cache/apt/archives" -name '*.deb' | while read -r each; do cp "$each" "$CACHE/served/debs/$(basename "$each" | tr -d %)"; done
    (cd "$CACHE/served/debs" && dpkg-scanpackages -m . >Packages 2>/dev/null)
    echo "$wheels" >"$CACHE/requirements"
    quietly "$PYTHON" -m pip download -d "$CACHE/served/wheels" -r "$CACHE/requirements"
    touch "$mark"
}

fetch() {
    [ -d /sys/fs/cgroup/memory ] || cannot "written for cgroup v1; on a machine with v2, use its own Docker"
    [ -d "$BUILD/system" ] && [ -x "$PYTHON" ] || cannot "run \`make setup-system\` first"
    mkdir -p "$CACHE"
    (flock 9; programs; base; [ -z "${1:-}" ] || packages "$1") 9>"$CACHE/lock"
}

cgroups() {  # the caller's cgroup in each hierarchy
    local names path
    while IFS=: read -r _ names path; do
        if [ -n "$names" ]; then echo "/sys/fs/cgroup/${names#name=}$path"
        elif [ -d /sys/fs/cgroup/unified ]; then echo "/sys/fs/cgroup/unified$path"; fi
    done </proc/self/cgroup
}

host() {  # process 1 of the host
    local dir=$1 name options
    hostname engine; ip link set lo up
    for name in /run /mnt; do mount -t tmpfs -o mode=755 none $name; done
    umount -R /sys; mount -t sysfs none /sys; mount -t tmpfs -o mode=755 none /sys/fs/cgroup
    while IFS=: read -r _ name _; do
        mkdir "/sys/fs/cgroup/$(n=${name#name=}; echo "${n:-unified}")"
        case $name in
            "") mount -t cgroup2 none /sys/fs/cgroup/unified ;;
            name=*) mount -t cgroup -o "none,$name" cgroup "/sys/fs/cgroup/${name#name=}" ;;
            *) mount -t cgroup -o "$name" cgroup "/sys/fs/cgroup/$name" ;;
        esac
    done </proc/self/cgroup
    echo "nameserver 127.0.0.1" >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf
    echo "127.0.0.1 localhost engine" >/run/hosts; mount --bind /run/hosts /etc/hosts
    mount --make-rshared /
    ip link add docker0 type bridge; ip address add $BRIDGE/16 dev docker0; ip link set docker0 up
    "$PYTHON" -m http.server --bind $BRIDGE --directory "$CACHE/served" 8099 >/dev/null 2>&1 &
    echo "{\"deprecated-key-path\": \"$dir/key.json\", \"features\": {\"buildkit\": true}}" >"$dir/daemon.json"
    PATH=$CACHE/bin:$PATH dockerd --config-file "$dir/daemon.json" --data-root "$dir/data" --dns $BRIDGE &
    exec tini -- sleep infinity
}

first_process() {  # of the host, if it runs
    local pid
    pid=$(cat "$1/pid" 2>/dev/null) && grep -qsa "$1" "/proc/$pid/cmdline" && tr -d ' ' <"/proc/$pid/task/$pid/children" | grep .
}

run() {
    local dir=$1 pid each; shift
    pid=$(first_process "$dir") || cannot "none runs in $dir"
    while read -r each; do echo $BASHPID >"$each/cgroup.procs"; done <"$dir/cgroups"
    exec nsenter --target "$pid" --net --mount --pid --uts --ipc --cgroup --wdns="$PWD" env -u DOCKER_CONTEXT \
        DOCKER_HOST=unix:///run/docker.sock DOCKER_CONFIG="$dir/client" PATH="$CACHE/bin:$PATH" ENGINE_DIR="$dir" \
        COMPOSE_BAKE=false AWS_EC2_METADATA_DISABLED=true "$@"
}

stop() {
    local pid each
    if pid=$(first_process "$1"); then kill -9 "$pid"; fi
    [ ! -e "$1/cgroups" ] || while read -r each; do  # a cgroup can be removed once its last process has ended
        for _ in $(seq 300); do [ -d "$each" ] || break; find "$each" -depth -type d -delete 2>/dev/null || sleep 0.1; done
    done <"$1/cgroups"
    rm -f "$1/pid" "$1/cgroups"
}

start() {
    local dir=$1 checkout=$2 each name id
    unshare --net --mount --pid --fork true || cannot "no namespaces"
    fetch "$checkout"
    first_process "$dir" >/dev/null && return
    stop "$dir"
    mkdir -p "$dir/client" "$CACHE/served"; ln -sfn "$CACHE/plugins" "$dir/client/cli-plugins"
    cgroups | sed "s|/*\$|/dfs-engine-$$|" >"$dir/cgroups"
    while read -r each; do
        mkdir "$each" || cannot "cannot make a cgroup"
        for name in cpuset.cpus cpuset.mems; do [ ! -e "$each/$name" ] || cat "$each/../$name" >"$each/$name"; done
    done <"$dir/cgroups"
    (
        while read -r each; do echo $BASHPID >"$each/cgroup.procs"; done <"$dir/cgroups"
        echo $BASHPID >"$dir/pid"; cd /
        exec setsid unshare --net --mount --pid --uts --ipc --cgroup --fork --kill-child --mount-proc bash "$SELF" host "$dir"
    ) </dev/null >"$dir/log" 2>&1 &
    for _ in $(seq 120); do sleep 0.5; (run "$dir" docker version) >/dev/null 2>&1 && break; done
    (run "$dir" docker version) >/dev/null 2>&1 || { tail -5 "$dir/log" >&2; stop "$dir"; cannot "it did not start"; }
    id=$(base_id)  # DIR may have the image of an earlier base
    (run "$dir" docker image inspect "stand-in:$id") >/dev/null 2>&1 || (run "$dir" docker import \
        -c 'ENV PATH=/usr/local/bin:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8' -c 'CMD ["python3"]' "$CACHE/base-$id.tar" "stand-in:$id") >/dev/null
    for name in stand-in $(sed -n 's/^ARG BASE=//p' "${checkout:-${SELF%/*/*}}/Dockerfile"); do (run "$dir" docker tag "stand-in:$id" "$name"); done
}

[ "$(id -u)" = 0 ] || cannot "needs root"
verb=${1:-}; [ $# = 0 ] || shift
case $verb in
    fetch) fetch "${1:-}" ;;
    start) mkdir -p "$1"; start "$(realpath "$1")" "${2:-}" ;;
    run) dir=$(realpath "$1"); shift; run "$dir" "$@" ;;
    network) echo "/proc/$(first_process "$(realpath "$1")")/ns/net" ;;
    stop) stop "$(realpath "$1")" ;;
    host) host "$1" ;;
    *) sed -n '2,12s/^# \?//p' "$SELF"; exit 2 ;;
esac
