"""Scripted scenarios, by the line of doc/internals/failures.md that they show: ``SCENARIOS["S24"]``.

::

    scenario.py        Scenario, and the Environment on which it is played
    replicas.py        replicas, nodes and repair (S01 to S23)
    scrubbing.py       damage that nobody reads is found all the same (S11)
    collection.py      bytes of deleted files and unfinished uploads go away
    moves.py           drains, trims, racks, balance (S03 to S20)
    damage.py          disks that hold something else than was written (S07, S09, S10, S30)
    failing_disks.py   disks that fail as a whole, refuse writes, or only have a bad sector (S49 to S51)
    last_disk.py       uploads when all disks but one are dead (S58)
    full_disks.py      disks that members share with chunk servers fill up (S21)
    obstacles.py       slow and unreachable servers, strangers (S13 to S23, S33, S43, S44)
    networks.py        links that are slow, far, silent, or lose large packets (S22, S23)
    hangs.py           machines whose processes hang, at the times of production (S22)
    consensus.py       metadata and consensus (S24 to S31, S34, S35)
    metadata.py        lost answers, large files, states that differ (S26 to S38)
    membership.py      members of the metadata cluster come and go (S24 to S32, R56, R57)
    upgrades.py        two releases beside each other (S39)
    damaged_tables.py  tables that are damaged, hang, or are slow (S80 to S82)
    rebuilding.py      all metadata is lost for good (S16, S28)
    restoring.py       the metadata is backed up, lost, and restored (S16, S28)
    forks.py           the metadata is rolled back, and nothing that the lost branch needs is erased (S85)
    small_files.py     small files under reserved ids (S15, S16, S26)
    runs.py            small copies and shards are healed and moved in runs (S07, S12, S18)
    merges.py          appends merge the small pieces of their file (S59)
    edits.py           the trees and holes of edited files are rebuilt, recovered and healed (S16, S43)
    history.py         undo, snapshots, versions and locks (S52 to S55)
    mirrors.py         the snapshots, lag and alarms of a mirror (S56)
    claims.py          Health's claims of fault tolerance are true (S57)
    keys.py            tickets and grants expire, keys are revoked and rotated (S43)
    partial_grants.py  a grant opens only the bytes that a file shows (S43)
    coding.py          erasure coding (S60 to S64)
    conversions.py     conversions that are interrupted, forgotten, short of space, or of shared bytes (S63 to S67)
    machines.py        erasure coding on machines with several disks (S60, S62)
    coded_uploads.py   writers that code their chunks themselves (S68)
    coded_batches.py   the same for files in memory, which share streams and log entries (S68)
    fast_hashes.py     the hashes by which readers check data shards (S60)
    short_circuit.py   a client on the servers' machine uses shared memory and their files (S83)
    clients.py         clients, and strangers who pretend to be some (S40 to S48)
"""

from dfs.simulation.scenarios import (
    claims,
    clients,
    coded_batches,
    coded_uploads,
    coding,
    collection,
    consensus,
    conversions,
    damage,
    damaged_tables,
    edits,
    failing_disks,
    fast_hashes,
    forks,
    full_disks,
    hangs,
    history,
    keys,
    last_disk,
    machines,
    membership,
    merges,
    metadata,
    mirrors,
    moves,
    networks,
    obstacles,
    partial_grants,
    rebuilding,
    replicas,
    restoring,
    runs,
    scrubbing,
    short_circuit,
    small_files,
    upgrades,
)
from dfs.simulation.scenarios.scenario import Scenario

ALL: tuple[Scenario, ...] = (
    *replicas.SCENARIOS,
    *scrubbing.SCENARIOS,
    *collection.SCENARIOS,
    *moves.SCENARIOS,
    *damage.SCENARIOS,
    *failing_disks.SCENARIOS,
    *last_disk.SCENARIOS,
    *full_disks.SCENARIOS,
    *obstacles.SCENARIOS,
    *networks.SCENARIOS,
    *hangs.SCENARIOS,
    *consensus.SCENARIOS,
    *metadata.SCENARIOS,
    *damaged_tables.SCENARIOS,
    *membership.SCENARIOS,
    *upgrades.SCENARIOS,
    *rebuilding.SCENARIOS,
    *restoring.SCENARIOS,
    *forks.SCENARIOS,
    *clients.SCENARIOS,
    *keys.SCENARIOS,
    *partial_grants.SCENARIOS,
    *small_files.SCENARIOS,
    *runs.SCENARIOS,
    *merges.SCENARIOS,
    *edits.SCENARIOS,
    *history.SCENARIOS,
    *mirrors.SCENARIOS,
    *claims.SCENARIOS,
    *coding.SCENARIOS,
    *conversions.SCENARIOS,
    *machines.SCENARIOS,
    *coded_uploads.SCENARIOS,
    *coded_batches.SCENARIOS,
    *fast_hashes.SCENARIOS,
    *short_circuit.SCENARIOS,
)

SCENARIOS: dict[str, tuple[Scenario, ...]] = {
    line: tuple(scenario for scenario in ALL if scenario.line == line)
    for line in sorted({scenario.line for scenario in ALL})
}

__all__ = ["ALL", "SCENARIOS"]
