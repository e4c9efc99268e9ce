"""`dfs init --hosts`: for each machine a folder with its key, its systemd units and a script that installs them."""

import os
import shlex
import shutil
import sys
from collections.abc import Mapping

from dfs.cli.errors import CommandFailed

META_PORT = 7001
CHUNK_PORT = 7002
HTTPS_PORT = 9443

KINDS = {
    "meta": ("metadata server", META_PORT, "--node-id meta-{number} --listen {listen} --advertise {address}"),
    "chunk": ("chunk server", CHUNK_PORT, "--node-id chunk-{number} --listen {listen} --advertise {address}"),
    "s3": ("gateway for S3 and the web console", HTTPS_PORT, "--https {listen} --external-url https://{address}"),
}

UNIT = """[Unit]
Description=dfs {what}
After=network-online.target
Wants=network-online.target
RequiresMountsFor=/var/lib/dfs

[Service]
User=dfs
StateDirectory=dfs
WorkingDirectory=/var/lib/dfs
{environment}ExecStart={twistd} -n --pidfile= dfs-{kind} --key-file /etc/dfs/cluster.key \\
    --data /var/lib/dfs/{kind} {place} \\
    {others}
Restart=on-failure
RestartSec=10
TimeoutStopSec=30
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
"""

SCRIPT = """#!/bin/sh
# Install and start dfs on {host}. Run as root. The same program must be at the path below.
set -e
twistd={twistd}
cd "$(dirname "$0")"
id dfs >/dev/null 2>&1 || useradd --system --home-dir /var/lib/dfs --shell /usr/sbin/nologin dfs
if ! runuser -u dfs -- test -x "$twistd"; then
    echo "the user dfs cannot run $twistd: install dfs there, or everywhere in a folder that all can read" >&2
    exit 1
fi
install -d -m 755 /etc/dfs
install -o dfs -m 600 cluster.key /etc/dfs/cluster.key
install -m 644 {units} /etc/systemd/system/
systemctl daemon-reload
systemctl enable --now {units}
"""


def quoted(word: str, is_argument: bool = True) -> str:
    """Quote a word for a systemd unit file; see systemd.syntax(7).  Only the arguments of ExecStart expand
    variables."""
    text = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    text = "".join(each if each.isprintable() else _escaped(each) for each in text)
    text = text.replace("$", "$$") if is_argument else text
    return text if all(each.isalnum() or each in "/._-=:," for each in text) else f'"{text}"'


def _escaped(character: str) -> str:
    """systemd refuses a control character in a unit, and bytes that are not UTF-8."""
    return "".join(f"\\x{byte:02x}" for byte in os.fsencode(character))


def environment_lines(settings: Mapping[str, str]) -> str:
    return "".join(f"Environment={quoted(f'{name}={value}', False)}\n" for name, value in settings.items())


def member_count(hosts: int) -> int:
    """Return how many of the machines run a metadata server: three, so that one may fail, or with fewer machines
    one."""
    return 3 if hosts >= 3 else 1


def address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def units_of(hosts: list[str], twistd: str, settings: Mapping[str, str]) -> dict[str, dict[str, str]]:
    """Return the texts of the systemd units, by machine and then by file name."""
    members = hosts[: member_count(len(hosts))]
    addresses = ",".join(address(host, META_PORT) for host in members)
    peers = ",".join(f"meta-{number}={address(host, META_PORT)}" for number, host in enumerate(members, 1))
    copies = f" --replication {len(hosts)}" if len(hosts) < 3 and "DFS_REPLICATION" not in settings else ""
    files: dict[str, dict[str, str]] = {}
    for number, host in enumerate(hosts, 1):
        files[host] = {"dfs-chunk.service": _unit(twistd, settings, "chunk", number, host, f"--meta {addresses}")}
        files[host]["dfs-s3.service"] = _unit(twistd, settings, "s3", number, host, f"--meta {addresses}{copies}")
        if host in members:
            files[host]["dfs-meta.service"] = _unit(twistd, settings, "meta", number, host, f"--peers {peers}")
    return files


def _unit(twistd: str, settings: Mapping[str, str], kind: str, number: int, host: str, others: str) -> str:
    what, port, flags = KINDS[kind]
    listen = f"{'tcp6' if ':' in host else 'tcp'}:{port}"
    place = flags.format(number=number, listen=listen, address=address(host, port))
    environment = environment_lines(settings)
    program = quoted(twistd, is_argument=False)
    return UNIT.format(what=what, kind=kind, twistd=program, place=place, others=others, environment=environment)


def check_hosts(text: str) -> list[str]:
    """Split and check the value of ``--hosts``.  Raises CommandFailed."""
    hosts = [host.strip().strip("[]") for host in text.split(",") if host.strip()]
    if not hosts:
        raise CommandFailed("--hosts names no machine", "name all of them, as in --hosts 10.0.0.1,10.0.0.2,10.0.0.3", 2)
    if len(set(hosts)) != len(hosts):
        raise CommandFailed("--hosts names a machine twice", "name each once", 2)
    bad = next((host for host in hosts if any(each in host for each in " /=\\\"'%$")), None)
    if bad is not None or any(host.count(":") == 1 for host in hosts):
        raise CommandFailed(
            f"{bad or next(host for host in hosts if host.count(':') == 1)!r} is no name or address of a machine",
            f"give names or addresses without a port; the servers use {META_PORT} and {CHUNK_PORT}",
            2,
        )
    return hosts


def write_folders(folder: str, hosts: list[str], key_file: str, settings: Mapping[str, str]) -> None:
    """Write a folder for each machine below ``folder``, with the key, the units and the install script, readable by its
    owner only.  Blocks.  Raises OSError.
    """
    twistd = os.path.join(os.path.dirname(sys.executable), "twistd")
    for host, units in units_of(hosts, twistd, settings).items():
        place = os.path.join(folder, host)
        os.makedirs(place, mode=0o700)
        shutil.copy(key_file, os.path.join(place, "cluster.key"))  # with its mode
        for name, text in units.items():
            with open(os.path.join(place, name), "w", encoding="utf-8") as file:
                file.write(text)
        with open(os.path.join(place, "install.sh"), "w", encoding="utf-8") as file:
            file.write(SCRIPT.format(host=host, twistd=shlex.quote(twistd), units=shlex.join(sorted(units))))
