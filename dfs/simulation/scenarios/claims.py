"""Scenarios that try Health's claims about fault tolerance in lasting states, each in a clone of the cluster (S57)."""

from attrs import evolve

from dfs.disk.failed_sync import STEM
from dfs.disk.watermarks import watermarks_of
from dfs.simulation.checks.claims import ClaimCheck, Promise, Unit
from dfs.simulation.cluster.clone import LOG
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.disk_view import write_file
from dfs.simulation.scenarios.coding import CHUNK, SIX, converted
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

DAY = 86_400.0
UNEQUAL = evolve(SIX, meta_nodes=3, chunk_servers=5, disks=4)
SERVED = ClusterSettings(chunk_servers=4, disks=2, shares_disks=True)


async def _tried(env: Environment, claims: ClaimCheck, unit: Unit) -> tuple[int, ...]:
    """Verify all of Health's claims about the loss of disks or machines.  Returns the claimed counts for files, names,
    and service without a pause.
    """
    found = []
    for promise in Promise:
        claim = await claims.check(promise, unit)
        assert claim is not None, f"Health says nothing of {promise.value}"
        found.append(claim.count)
    check(not env.durability.violations, "a claim is false")
    return tuple(found)


async def dying_disks(env: Environment) -> None:
    """Health's claims stay true while disks are lost one by one from a cluster of three copies and three members, and
    cannot be replaced.
    """
    claims = ClaimCheck(env.durability, env.counts)
    await env.put("a", 100_000)
    check((said := await _tried(env, claims, Unit.DISKS)) == (2, 2, 1), f"with all disks Health says {said}")
    env.cluster.chunks["chunk-1"].host.disk.shut_down()
    env.cluster.meta["meta-1"].crash()
    check((said := await _tried(env, claims, Unit.DISKS)) == (1, 1, 0), f"without a disk Health says {said}")
    env.cluster.chunks["chunk-2"].crash()
    check((said := await _tried(env, claims, Unit.DISKS)) == (0, 1, 0), f"without two disks Health says {said}")
    check(env.counts["claim uploaded"] == 2, "Health does not say that uploads work while they do")


async def fragile_past(env: Environment) -> None:
    """Health claims that no loss is survived while a snapshot keeps a deleted file that has a single copy."""
    claims = ClaimCheck(env.durability, env.counts)
    files = await env.client.enter()
    await env.put("d/safe")
    await env.put("d/single", replication=1)
    await env.sleep(2.0)
    await files.history.create_snapshot("d", "before")
    await files.delete("d/single")
    check((said := await _tried(env, claims, Unit.DISKS)) == (0, 2, 0), f"Health says {said}")
    check(env.counts["claim uploaded"] == 2, "a copy that has lost nothing was not asked for an upload")


async def members_on_disks(env: Environment) -> None:
    """Health's claims are true for two machines of two disks each, where two of the three members lie on the first, as
    under `dfs serve`.
    """
    claims = ClaimCheck(env.durability, env.counts)
    await env.put("a", 100_000)
    check((said := await _tried(env, claims, Unit.MACHINES)) == (1, 1, 0), f"of machines Health says {said}")
    check((said := await _tried(env, claims, Unit.DISKS)) == (2, 2, 1), f"of disks Health says {said}")
    for node in env.cluster.chunks.values():  # the copy must count the members' reserves once, or it is full
        node.host.disk.fill(watermarks_of(node.host.disk.capacity).uploads + (8 << 20))
    claim = await claims.check(Promise.WITHOUT_PAUSE, Unit.DISKS)
    check(claim is not None and claim.can_upload, f"with little room Health says {claim!r}")


async def unequal_machines(env: Environment) -> None:
    """With 2+2 on machines of four disks and one, Health does not claim that the files survive the loss of a
    machine."""
    claims = ClaimCheck(env.durability, env.counts)
    await env.put("d/a", 3 * CHUNK)
    await converted(env, "2+2")
    check((said := await _tried(env, claims, Unit.MACHINES)) == (0, 2, 0), f"Health says {said}")


async def fresh_failed_sync(env: Environment) -> None:
    """Health's claims hold when syncs have failed too recently for it to know.  The clone's members then start as after
    a reboot.
    """
    claims = ClaimCheck(env.durability, env.counts)
    await env.put("a")
    for node in env.cluster.meta.values():
        write_file(node.host.disk, f"{LOG}/{STEM}{node.host.disk.boot_id()}", b"")
    check((said := await _tried(env, claims, Unit.DISKS)) == (2, 2, 1), f"Health says {said}")


async def full_disks(env: Environment) -> None:
    """Health does not say that uploads work while the disks are full."""
    claims = ClaimCheck(env.durability, env.counts)
    await env.put("a")
    for node in env.cluster.chunks.values():
        node.host.disk.fill(1000)
    claim = await claims.check(Promise.WITHOUT_PAUSE, Unit.DISKS)
    check(claim is not None and not claim.can_upload, f"Health says {claim!r}")


SCENARIOS = (
    Scenario("S57", "dying disks", dying_disks, heals=False),
    Scenario("S57", "a fragile past", fragile_past, ClusterSettings(keep_deleted=DAY), heals=False),
    Scenario("S57", "members on the disks", members_on_disks, SERVED, heals=False),
    Scenario("S57", "unequal machines", unequal_machines, UNEQUAL, heals=False),
    Scenario("S57", "a sync has just failed", fresh_failed_sync, heals=False),
    Scenario("S57", "full disks", full_disks, heals=False),
)
