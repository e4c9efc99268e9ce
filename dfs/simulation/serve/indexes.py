"""Checks that each replica which a chunk server lists is on its drive.

The ledger notices only when the last piece of a chunk goes.  A replica that is listed but gone leaves a file with less
redundancy than status shows, and nothing repairs that until the scrub gets there.
"""

from dfs.chunkserver.server import ChunkServer
from dfs.simulation.serve.holdings import DriveReader, Piece
from dfs.simulation.serve.owner import Owner

REMOVAL = 1.0
"""Seconds after which a removal that was under way has reached the index."""


async def check_indexes(owner: Owner) -> None:
    """Raise AssertionError if a chunk server lists a piece of an undeleted file that its drive lacks."""
    if missing := _listed_but_gone(owner):
        await owner.sleep(REMOVAL)
        missing &= _listed_but_gone(owner)
    assert not missing, f"these replicas are listed, but are not on their drives: {sorted(missing)}"


def _listed_but_gone(owner: Owner) -> set[tuple[str, Piece]]:
    needed = {file.file_id for file in owner.ledger.files.values() if not file.may_be_deleted}
    missing: set[tuple[str, Piece]] = set()
    for machine in owner.machines:
        drives = {drive.files: drive for drive in machine.sound_drives()}
        for node in machine.launcher.nodes():
            store = node.program.store if isinstance(node.program, ChunkServer) else None
            drive = drives.get(node.host.disk)
            if store is None or drive is None:
                continue
            replicas, _ = store.index.page(b"", len(store.index) + 1)
            listed = {(each.file_id, each.index) for each in replicas if each.file_id in needed}
            missing |= {(drive.name, piece) for piece in listed - DriveReader().read(drive, ()).replicas}
    return missing
