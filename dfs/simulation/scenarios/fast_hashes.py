"""Scenarios of the fast hashes of shards, alone or beside a SHA-256 (S60).  The invariants compare each with its
shard."""

from collections.abc import Iterable

from attrs import evolve

from dfs.client.api import Client
from dfs.protocol.digests import is_fast
from dfs.simulation.scenarios.coded_batches import MEDIUM, put_all, warmed
from dfs.simulation.scenarios.coding import CHUNK, SIX, converted, findings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

SCRUB = 10.0  # seconds for a pass
UPGRADED = evolve(SIX, older_shards=True)


async def kinds(client: Client, name: str) -> set[bool]:
    """Return the kinds of hash that identify a file's shards: True for a fast hash, and False for a SHA-256."""
    stripes = [chunk.stripe async for chunk in client.chunks(await client.stat(name))]
    return {is_fast(shard.sha256) for stripe in stripes if stripe for shard in stripe.shards}


async def counts(client: Client, names: Iterable[str]) -> set[int]:
    """Return the different numbers of fast hashes that the chunks of these files have."""
    return {len(chunk.fast_hashes) for name in names async for chunk in client.chunks(await client.stat(name))}


async def through_schemes(env: Environment) -> None:
    """A chunk of an older release has a fast hash for each data shard.  A conversion drops them, because its shards
    are fast ones.
    """
    _, client = await warmed(env)
    await env.put("d/odd", CHUNK + 70_001)
    found = await counts(client, ["d/odd"])
    check(found == {4}, f"chunks have {found} fast hashes at first")
    for scheme in ("3+1", "2", "2+2"):
        await converted(env, scheme)
        found = await counts(client, env.stored)
        check(found == {0}, f"chunks have {found} fast hashes at {scheme}")
        await env.check_readable()
    check(not await findings(env), "fsck finds fault with a healthy cluster")


async def plainly(env: Environment) -> None:
    """Store coded files, and read them back.  Nothing fails, unless a test makes it."""
    await warmed(env)
    await env.put("d/odd", CHUNK + 70_001)
    await env.check_readable()


async def both_kinds(env: Environment) -> None:
    """A cluster has shards of an older release.  Older and newer files are scrubbed, rebuilt and converted."""
    _, client = await warmed(env)
    await env.put("d/before", CHUNK + 70_001)
    env.cluster.older_shards = False
    await put_all(env, client, [MEDIUM, 2 * CHUNK], "d/after/")
    for name in env.stored:
        check(await kinds(client, name) == {"after" in name}, f"{name} has shards of the wrong kind")
    env.durability.damaged = {"chunk-1"}
    for replica in env.replicas.stored("chunk-1"):
        replica.rot(env.cluster.chunks["chunk-1"].host.disk, 77)
    await env.sleep(SCRUB + 5.0)
    await converted(env, None)
    check(await kinds(client, "d/before") == {False}, "a shard that was rebuilt has another kind of hash")
    await converted(env, "3+2")
    check(await kinds(client, "d/before") == {True}, "a conversion gives no fast hashes")
    await env.check_readable()
    check(not await findings(env), "fsck finds fault with a healed cluster")


SCENARIOS = (
    Scenario("S60", "fast hashes follow the scheme", through_schemes, UPGRADED),
    Scenario("S60", "files are read by their fast hashes", plainly, UPGRADED),
    Scenario("S60", "shards of both kinds", both_kinds, evolve(UPGRADED, scrub_period=SCRUB)),
)
