"""The fast hashes by which readers check data shards (S60).  The invariants compare each with its shard."""

from __future__ import annotations

from dfs.client.api import Client
from dfs.simulation.scenarios.coded_batches import warmed
from dfs.simulation.scenarios.coding import CHUNK, SIX, converted, findings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check


async def counts(env: Environment, client: Client) -> set[int]:
    """How many fast hashes the chunks of all files have."""
    return {len(chunk.fast_hashes) for name in env.stored async for chunk in client.chunks(await client.stat(name))}


async def through_schemes(env: Environment) -> None:
    """Files are coded in a batch, chunk by chunk, and by conversions."""
    _, client = await warmed(env)
    await env.put("d/odd", CHUNK + 70_001)
    for scheme, count in ((None, 4), ("3+1", 3), ("2", 0), ("2+2", 2)):
        await converted(env, scheme)
        found = await counts(env, client)
        check(found == {count}, f"chunks have {found} fast hashes at {scheme or 'first'}")
        await env.check_readable()
    check(not await findings(env), "fsck finds fault with a healthy cluster")


async def plainly(env: Environment) -> None:
    """Nothing fails, unless a test makes it."""
    await warmed(env)
    await env.put("d/odd", CHUNK + 70_001)
    await env.check_readable()


SCENARIOS = (
    Scenario("S60", "fast hashes follow the scheme", through_schemes, SIX),
    Scenario("S60", "files are read by their fast hashes", plainly, SIX),
)
