"""`dfs cluster up`, `down`, `status`, `logs`, `kill` and `restart`: control the processes of a local cluster."""

import argparse
import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from attrs import evolve

from dfs.cli.admin import status as cluster_status
from dfs.cli.cluster import config as layouts
from dfs.cli.cluster.config import Layout, Node
from dfs.cli.cluster.join import let_in_the_rest
from dfs.cli.cluster.processes import died, kill, running_pid, start, started, stop, wait_for_killed
from dfs.cli.connect import LOCK_FILE, cluster_folder, is_served_disk, key_login, no_cluster, save_admin
from dfs.cli.errors import CommandFailed
from dfs.cli.output import count, print_json, table
from dfs.client import logins
from dfs.client.admin.monitor import gather_facts
from dfs.client.admin.status import look
from dfs.client.admin.status import status as status_document
from dfs.client.errors import DFSError
from dfs.disk.errors import DiskError, Exists, Locked
from dfs.disk.real import RealDisk
from dfs.health.assessment import assess
from dfs.protocol.connecting.dial import connect as dial
from dfs.protocol.errors import VersionMismatch
from dfs.protocol.interfaces import Identity
from dfs.protocol.security.keys import new_cluster_key, read_key_file, write_key_file
from dfs.protocol.values import Purpose, Role, cluster_id_of
from dfs.runtime.concurrency import cancellable, pause
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import KEY_FILE
from dfs.runtime.owners import check_owner, open_key
lazy from dfs.chunkserver.config import TABLE
lazy from dfs.metaserver.options import SETTINGS

START_TIMEOUT = 30.0
SERVE_TIMEOUT = 60.0
STOP_TIMEOUT = 20.0
POLL_INTERVAL = 0.1
SERVING = ("alive", "maintenance", "draining", "drained")
"""States of chunk servers that are not missed."""
S3_LINES = """
S3 and the web console are at {url}.  For S3 clients:
  eval "$(dfs {where} login --s3)"
  export AWS_ENDPOINT_URL={url} AWS_DEFAULT_REGION=us-east-1
  aws --endpoint-url {url} s3 ls
  rclone config create dfs s3 provider=Other env_auth=true endpoint={url}
  python -c 'import boto3; print(boto3.client("s3", endpoint_url="{url}").list_buckets()["Buckets"])'\
"""
type Say = Callable[[str], None]


def make_folder(folder: str) -> bytes:
    """Make the cluster's folder and its key file, and return the cluster id.  Raises CommandFailed."""
    key_file = os.path.join(folder, KEY_FILE)
    disk = RealDisk()
    try:
        disk.make_folders(folder)
        try:
            write_key_file(disk, key_file, new_cluster_key(os.urandom))
        except Exists:
            pass  # a former `up` was interrupted before cluster.toml was written: its key serves
        return cluster_id_of(read_key_file(disk, key_file))
    except DiskError as error:
        raise CommandFailed(f"cannot make the cluster's folder: {error}", "choose another one with --dir") from error


def lay_out(options: argparse.Namespace, folder: str, runtime: Runtime) -> Layout:
    """Read the layout of the cluster in this folder, or make a new cluster there.  Raises CommandFailed."""
    layout = layouts.read(folder)
    if layout is None and is_served_disk(folder):
        raise no_cluster(folder, 2)
    if layout is None:
        cluster_id = make_folder(folder).hex()
        meta = options.meta_nodes or 3
        chunks = options.chunk_servers or 5
        environment = {**os.environ, "DFS_PROTECT": "off"} if options.open else os.environ
        layout = layouts.plan(folder, meta, chunks, cluster_id, environment, runtime.random, options.racks)
        layouts.write(layout)
        return layout
    wanted = (("meta", "metadata", options.meta_nodes), ("chunk", "chunk", options.chunk_servers))
    for kind, what, asked in wanted:
        if asked is not None and asked != len(layout.of_kind(kind)):
            raise CommandFailed(
                f"the cluster in {folder} has {len(layout.of_kind(kind))} {what} servers, not {asked}",
                "start it without -m and -s, or another one in another --dir",
                2,
            )
    layouts.write(layout)  # the folder may have been moved
    return layout


@contextmanager
def alone(folder: str) -> Iterator[None]:
    """Hold the folder's lock, so that only one command at a time starts servers there.  Only the folder's owner may.
    Raises CommandFailed, SettingError.
    """
    check_owner(folder, KEY_FILE)
    for name, what in ((KEY_FILE, "the cluster key"), (logins.ADMIN_FILE, "admin's login")):
        if warning := open_key(os.path.join(folder, name), what):
            print(f"dfs: {warning}", file=sys.stderr)
    disk = RealDisk()
    try:
        disk.make_folders(folder)
        lock = disk.lock(os.path.join(folder, LOCK_FILE))
    except Locked as error:
        raise CommandFailed(f"another command starts servers in {folder} now", "wait until it is done") from error
    except DiskError as error:
        raise CommandFailed(f"cannot use the cluster's folder: {error}", "choose another one with --dir") from error
    try:
        yield
    finally:
        lock.release()


def start_nodes(layout: Layout, nodes: list[Node]) -> None:
    """Start these nodes. Raises CommandFailed for the first that did not start; the others keep running."""
    for failure in try_nodes(layout, nodes).values():
        raise failure


def try_nodes(layout: Layout, nodes: list[Node]) -> dict[str, CommandFailed]:
    """Start these nodes, all at once. Returns why some did not start, by name."""
    processes = []
    failures = {}
    for node in nodes:
        try:
            processes.append((node, start(layout, node)))
        except CommandFailed as failure:
            failures[node.name] = failure
    for node, process in processes:
        try:
            started(node, process, START_TIMEOUT)
        except CommandFailed as failure:
            failures[node.name] = failure
    return failures


def start_gateway(layout: Layout, address: str | None, runtime: Runtime) -> Layout:
    """Start the gateway unless it runs.  Without an address it listens where it did before, or on a free port.  Raises
    CommandFailed.
    """
    address = address or layout.gateway or f"127.0.0.1:{layouts.free_ports(1, runtime.random, layout.ports)[0]}"
    if address != layout.gateway:
        stop(layout.of_kind("gateway"), STOP_TIMEOUT)
        layout = evolve(layout, gateway=address)
        layouts.write(layout)
    start_nodes(layout, [node for node in layout.of_kind("gateway") if running_pid(node) is None])
    return layout


def save_logins(layout: Layout) -> None:
    """Leave admin's login in the folder, and where programs that name an address find it."""
    login = evolve(key_login(layout.key_file), meta=tuple(node.address for node in layout.of_kind("meta")))
    if login != layout.login():
        logins.write(login, os.path.join(layout.folder, logins.ADMIN_FILE))
    save_admin(login)


async def up(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster up`: start the servers that do not run, and wait until the cluster serves.

    A server that cannot start keeps no other from starting, but makes the command fail in the end.
    """
    folder = cluster_folder(options)
    with alone(folder):
        layout = lay_out(options, folder, runtime)
        await runtime.threads.run(wait_for_killed, layout.processes)
        missing = [node for node in layout.nodes if running_pid(node) is None]
        changed = changed_settings(layout, os.environ)
        if changed and len(missing) == len(layout.nodes):
            layout = evolve(layout, environment={**layout.environment, **changed})
        elif changed:
            given = " ".join(f"{name}={shlex.quote(value)}" for name, value in changed.items())
            print(f"dfs: {given} changes nothing while servers run: first `dfs cluster down`", file=sys.stderr)

        save_logins(layout)
        failures: dict[str, CommandFailed] = await runtime.threads.run(try_nodes, layout, missing)
        check_majority(layout, failures)
        await let_in_the_rest(layout, runtime, failures)
        document = await wait_serving(runtime, layout, {node.name for node in layout.nodes}, failures)
        layouts.write(layout)  # with settings that are known to work

        with_gateway = document.get("protected") and not options.no_gateway
        if with_gateway:
            layout = await runtime.threads.run(start_gateway, layout, options.gateway, runtime)

    report_failures(list(failures.values()))
    if options.open and document["protected"]:
        print("dfs: --open counts for a new cluster; `dfs protect off` opens this one", file=sys.stderr)
    url = layout.url if with_gateway else None
    if options.json:
        print_json({"dir": layout.folder, "started": [node.name for node in missing], "gateway": url, **document})
        return 0

    meta, chunks = (len(layout.of_kind(kind)) for kind in ("meta", "chunk"))
    what = f"{count(meta, 'metadata server')} and {count(chunks, 'chunk server')} run"
    say(what if missing else f"{what} already")
    say(f"leader {document['leader']}; folder {layout.folder}")
    where = f"--dir {shlex.quote(layout.folder)}"
    say(f"store a file:  dfs {where} put FILE")
    say(f"stop it:       dfs cluster down {where}")
    if url:
        say(S3_LINES.format(url=shlex.quote(url), where=where))
    elif not options.no_gateway:
        say(f"S3 and the web console need logins: `dfs {where} protect on`, then this command again")
    return 0


def check_majority(layout: Layout, failures: Mapping[str, CommandFailed]) -> None:
    """Raise the failure of a metadata server if too few of them have started to elect a leader."""
    failed = [node.name for node in layout.of_kind("meta") if node.name in failures]
    if failed and 2 * len(failed) >= len(layout.of_kind("meta")):
        raise failures[failed[0]]


def report_failures(failures: list[CommandFailed]) -> None:
    """Raise the reason why the first server did not start, if there is one, and print those of the others."""
    for failure in failures[1:]:
        print(f"dfs: {failure.message}; {failure.hint}", file=sys.stderr)
    if failures:
        raise CommandFailed(failures[0].message, f"{failures[0].hint}. The other servers run", failures[0].exit_code)


def changed_settings(layout: Layout, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the servers' settings in the environment that differ from those with which they were started."""
    kept = layouts.kept_environment(environment)
    changed = {name: value for name, value in kept.items() if layout.environment.get(name) != value}
    if not changed:
        return changed
    return {name: changed[name] for name in changed if name in {setting.name for setting in (*TABLE, *SETTINGS)}}


async def wait_serving(
    runtime: Runtime, layout: Layout, names: set[str], failures: dict[str, CommandFailed] | None = None
) -> dict[str, Any]:
    """Wait until there is a leader and each node of ``names`` serves, and return the status. Raises CommandFailed.

    :param failures: if given, the nodes in it are not waited for, and a node that stops meanwhile is added to it.
    """
    end = runtime.reactor.seconds() + SERVE_TIMEOUT
    missing = sorted(names)
    addresses = [node.address for node in layout.of_kind("meta")]
    while runtime.reactor.seconds() < end:
        try:
            document = await status_document(runtime, addresses, layout.login())
        except VersionMismatch as error:
            raise CommandFailed(
                error.message, f"first run `dfs cluster down --dir {shlex.quote(layout.folder)}`"
            ) from error
        except DFSError:
            document = {"leader": None, "meta": [], "chunk_servers": []}

        alive = {server["name"] for server in document["chunk_servers"] if server["state"] in SERVING}
        alive |= {member["name"] for member in document["meta"] if member["follows"] is not None}
        missing = sorted(names - alive - set(failures or ()))
        if document["leader"] is not None and not missing:
            return document

        dead = [node.name for node in layout.nodes if node.name in missing and running_pid(node) is None]
        for name in dead:
            if failures is None:
                raise died(layout.named(name))
            failures[name] = died(layout.named(name))
            check_majority(layout, failures)
        await pause(runtime.reactor, POLL_INTERVAL)
    raise CommandFailed(
        f"the cluster does not serve after {SERVE_TIMEOUT:.0f} s: waiting for {', '.join(missing) or 'a leader'}",
        f"see the logs: dfs cluster logs --dir {shlex.quote(layout.folder)}",
        5,
    )


async def down(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster down`: send SIGTERM to all servers, and SIGKILL to those that do not end in time."""
    layout = layouts.must_read(cluster_folder(options))
    killed = []
    for kind in ("gateway", "chunk", "meta"):
        killed += await runtime.threads.run(stop, layout.of_kind(kind), STOP_TIMEOUT)
    if options.json:
        print_json({"dir": layout.folder, "killed": killed})
        return 0
    if killed:
        say(f"had to be killed: {', '.join(killed)}")
    say(f"stopped; the data stay in {layout.folder}")
    return 0


async def status(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster status`: list the processes, and then show the status that the cluster reports."""
    layout = layouts.must_read(cluster_folder(options))
    pids = {node.name: running_pid(node) for node in layout.processes}
    try:
        seen = await look(runtime, layout.own_addresses(), layout.login())
        document = seen.document()
        health = assess(await gather_facts(runtime, seen, layout.login()))
        shown = cluster_status.show(health, document, cluster_status.cluster_flags(options), is_verbose=True)
    except (DFSError, SettingError) as error:
        document = None
        shown = str(error)
    if options.json:
        nodes = [{"name": n.name, "kind": n.kind, "address": n.address, "pid": pids[n.name]} for n in layout.nodes]
        gateway = {"url": layout.url, "pid": pids["gateway"]} if layout.gateway else None
        print_json({"dir": layout.folder, "nodes": nodes, "gateway": gateway, "status": document})
        return 0
    rows: list[tuple[str, ...]] = [("node", "address", "process")]
    rows += [(n.name, n.address, f"pid {pids[n.name]}" if pids[n.name] else "stopped") for n in layout.processes]
    say(table(rows) + "\n")
    say(shown)
    return 0


async def kill_node(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster kill`: end one server with SIGKILL."""
    node = layouts.must_read(cluster_folder(options)).named(options.node)
    pid = await runtime.threads.run(kill, node)
    if options.json:
        print_json({"node": node.name, "pid": pid})
    else:
        say(f"killed {node.name} (pid {pid})")
    return 0


async def restart_node(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster restart`: stop one server if it runs, start it, and wait until it serves.  If too few metadata
    servers run for that, name the stopped ones.
    """
    layout = layouts.must_read(cluster_folder(options))
    node = layout.named(options.node)
    with alone(layout.folder):
        await runtime.threads.run(stop, [node], STOP_TIMEOUT)
        await runtime.threads.run(start_nodes, layout, [node])
        missing = stopped_majority(layout)
        if node.kind != "gateway":  # which serves as soon as it has started
            await wait_answering(runtime, node)
            if not missing:
                await wait_serving(runtime, layout, {node.name})
    if options.json:
        print_json({"node": node.name, "pid": running_pid(node), "missing": missing})
    elif missing:
        say(f"{node.name} runs (pid {running_pid(node)}), but the cluster waits for a majority of its metadata servers")
        say(f"stopped: {', '.join(missing)}; start them with `dfs cluster up --dir {shlex.quote(layout.folder)}`")
    else:
        say(f"{node.name} serves (pid {running_pid(node)})")
    return 0


def stopped_majority(layout: Layout) -> list[str]:
    """Return the stopped metadata servers if the others are no majority, or else an empty list."""
    stopped = [node.name for node in layout.of_kind("meta") if running_pid(node) is None]
    return stopped if 2 * len(stopped) >= len(layout.of_kind("meta")) else []


async def wait_answering(runtime: Runtime, node: Node) -> None:
    """Wait until a node answers a handshake under its name.  The leader's view is not enough, because it may still
    count the node as alive from before.  Raises CommandFailed.
    """
    end = runtime.reactor.seconds() + SERVE_TIMEOUT
    identity = Identity(Role.CLIENT, "restart", b"", runtime.entropy(16), b"")
    while True:
        try:
            connection = await cancellable(
                dial(runtime, node.address, identity, Purpose.CONTROL, None, node.name), lambda late: late.close()
            )
        except DFSError as error:
            if running_pid(node) is None:
                raise died(node) from error
            if runtime.reactor.seconds() > end:
                raise CommandFailed(f"{node.name} does not answer: {error.message}", f"see {node.log}", 5) from error
        else:
            connection.close()
            return
        await pause(runtime.reactor, POLL_INTERVAL)


async def logs(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster logs`: run `tail` on the servers' logs."""
    layout = layouts.must_read(cluster_folder(options))
    nodes = [layout.named(options.node)] if options.node else list(layout.processes)
    files = [node.log for node in nodes if os.path.exists(node.log)]
    if not files:
        raise CommandFailed(
            "there is no log yet", f"start the cluster: dfs cluster up --dir {shlex.quote(layout.folder)}"
        )
    command = ["tail", "-n", str(options.lines), *(["-F"] if options.follow else []), "--", *files]
    sys.stdout.flush()
    process = subprocess.Popen(command)
    try:
        return int(await runtime.threads.run(process.wait))
    finally:
        if process.poll() is None:
            process.terminate()
