"""`dfs cluster add` and `remove`: a local cluster grows and shrinks while it runs."""

import argparse
import os
import shlex

from attrs import evolve

from dfs.cli.admin.meta import strength
from dfs.cli.cluster import config as layouts
from dfs.cli.cluster.config import Node, free_ports
from dfs.cli.cluster.join import client_of, let_in
from dfs.cli.cluster.lifecycle import (
    STOP_TIMEOUT,
    Say,
    alone,
    start_nodes,
    wait_answering,
    wait_serving,
)
from dfs.cli.cluster.processes import running_pid, stop
from dfs.cli.connect import cluster_folder
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client.admin.members import NoSuchMember
from dfs.client.api import Client
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime

END_TIMEOUT = 10.0
"""Seconds in which a removed member ends by itself."""

POLL_INTERVAL = 0.1


async def add_node(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster add`: start one more server.  A metadata server is also added to the members and promoted to
    voter."""
    folder = cluster_folder(options)
    with alone(folder):
        layout = layouts.must_read(folder)
        layout.own_addresses()
        name = layout.new_name(options.kind)
        (port,) = free_ports(1, runtime.random, layout.ports)
        node = Node(name, options.kind, f"127.0.0.1:{port}", os.path.join(folder, name), options.kind == "meta")
        former = layout
        layout = evolve(layout, nodes=(*layout.nodes, node), founders=layout.founding())
        layouts.write(layout)
        await runtime.threads.run(start_nodes, layout, [node])
        await wait_answering(runtime, node)
        if node.kind == "meta":
            async with client_of(former, runtime) as client:
                found = await let_in(client, node)
        await wait_serving(runtime, layout, {name})
    if options.json:
        print_json({"node": name, "address": node.address, "pid": running_pid(node)})
    else:
        say(f"{name} serves at {node.address}" + (f". {strength(found)}" if node.kind == "meta" else ""))
    return 0


async def remove_node(options: argparse.Namespace, runtime: Runtime, say: Say) -> int:
    """`dfs cluster remove`: take a server out of the local cluster, whether it runs or not.  Its folder stays."""
    folder = cluster_folder(options)
    with alone(folder):
        layout = layouts.must_read(folder)
        node = layout.named(options.node)
        if node.kind == "gateway":
            raise CommandFailed("the gateway is no node", "to do without it: `dfs cluster up --no-gateway`", 2)
        async with client_of(layout, runtime) as client:
            text = await (_let_out if node.kind == "meta" else _forgotten)(client, node.name)
        await _ended(node, runtime)
        nodes = tuple(each for each in layout.nodes if each is not node)
        layouts.write(evolve(layout, nodes=nodes, founders=layout.founding(), retired=(*layout.retired, node.name)))
    if options.json:
        print_json({"node": node.name, "dir": node.folder})
    else:
        say(f"{node.name} is removed; its folder stays at {node.folder}. {text}")
    return 0


async def _let_out(client: Client, name: str) -> str:
    """Remove a metadata server from the members.  Returns a message on how many more may fail."""
    try:
        return strength(await client.membership.remove(name))
    except NoSuchMember:  # a former try got so far
        return "it was no member"


async def _forgotten(client: Client, name: str) -> str:
    """Check that `dfs node remove` has already removed this chunk server, and so made sure of its data.  Raises
    CommandFailed.
    """
    if any(info.name == name for info in await client.operator.nodes()):
        hint = f"first `dfs node drain {shlex.quote(name)} --wait`, then `dfs node remove {shlex.quote(name)}`"
        raise CommandFailed(f"{name} belongs to the cluster", hint, 2)
    return "The cluster has forgotten it"


async def _ended(node: Node, runtime: Runtime) -> None:
    """Wait for a removed server to end by itself, and stop it if it does not."""
    end = runtime.reactor.seconds() + END_TIMEOUT
    while running_pid(node) is not None and runtime.reactor.seconds() < end:
        await pause(runtime.reactor, POLL_INTERVAL)
    await runtime.threads.run(stop, [node], STOP_TIMEOUT)
