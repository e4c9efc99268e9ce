"""Makes added metadata servers voters.  `dfs cluster up` finishes that for any whose `add` was interrupted or found no
majority.
"""

import shlex
from collections.abc import Container

from dfs.cli.cluster.config import Layout, Node
from dfs.cli.errors import CommandFailed
from dfs.client.api import Client, connect
from dfs.client.errors import BadRequest
from dfs.protocol.messages import Members
from dfs.runtime.interfaces import Runtime


def client_of(layout: Layout, runtime: Runtime) -> Client:
    """Open a client for the local cluster, logged in as admin."""
    return connect(layout.own_addresses(), None, runtime=runtime, login=layout.login())


async def let_in(client: Client, node: Node) -> Members:
    """Add a metadata server as a learner, wait until it has caught up, and promote it.  Each step may be repeated."""
    await client.membership.let_in(node.name, node.address)
    await client.membership.caught_up(node.name)
    return await client.membership.promote(node.name)


async def let_in_the_rest(layout: Layout, runtime: Runtime, stopped: Container[str]) -> None:
    """Promote the running members that were added and do not vote yet. Raises CommandFailed for a removed one."""
    added = [node for node in layout.of_kind("meta") if node.joined and node.name not in stopped]
    if not added:
        return
    async with client_of(layout, runtime) as client:
        voters = {member.name for member in (await client.membership.members()).members if member.voter}
        for node in added:
            if node.name in voters:
                continue
            try:
                await let_in(client, node)
            except BadRequest as error:
                raise CommandFailed(
                    error.message, f"take it out here too: `dfs cluster remove {shlex.quote(node.name)}`"
                ) from error
