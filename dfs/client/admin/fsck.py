"""Checks every file of a prefix while the cluster is in use.

A page of the survey may be out of date when it is checked: a file was deleted, a replica moved.  So each finding is
confirmed by asking again for that one file or chunk before it is reported.
"""

from collections import Counter
from collections.abc import AsyncIterator, Callable
from functools import partial

from attrs import define, evolve, field

from dfs.client.admin.affected import LostContents
from dfs.client.admin.check import Damage, DeepCheck, Finding, RecordCheck, on_suspect_servers
from dfs.client.admin.status import failed_servers
from dfs.client.admin.survey import Part, parts
from dfs.client.context import Context
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages import (
    ChunkPage,
    FileInfo,
    GetFile,
    GetRedundancy,
    GetStatus,
    ListChunks,
    Redundancy,
    Status,
    SurveyPage,
)
from dfs.protocol.values import FileId, NodeState, When
from dfs.runtime.concurrency import pause

CORRUPT = frozenset((Damage.UNSOUND, Damage.LOST, Damage.BROKEN, Damage.CORRUPT, Damage.MISSING))
"""The kinds of damage that are worse than a lack of copies."""

UNREADABLE = frozenset((Damage.UNSOUND, Damage.LOST))

UNCOUNTED = frozenset((NodeState.DEAD, NodeState.DRAINED))
"""Holders that stay on record after their replica has been replaced."""

CHUNKS_PER_READER = 8
"""Chunks for each reader of a deep check, after which the findings are reported."""

INVENTORY_PATIENCE = 30.0
"""Seconds for which a check waits for inventories.  After a recovery of large disks they can take days."""

POLL_INTERVAL = 0.5


@define
class Report:
    """
    The totals of a check.  ``replicas`` were read, 0 without ``deep``; ``affected`` counts files with a finding.
    ``silent`` counts, by server, replicas that were not read and whose server is silent.  They are no findings.
    ``past`` counts those of the ``files`` that only the trash or the history keeps.
    ``uncounted_disks`` had not yet reported what they hold, so they may have replicas that seem to be missing.
    """

    files: int = 0
    chunks: int = 0
    bytes: int = 0
    replicas: int = 0
    affected: int = 0
    damages: Counter[Damage] = field(factory=Counter)
    silent: Counter[str] = field(factory=Counter)
    past: int = 0
    uncounted_disks: int = 0

    @property
    def exit_code(self) -> int:
        """0: all is whole.  1: copies are lacking or could not be read.  6: something is lost or not what it was."""
        if CORRUPT.intersection(self.damages):
            return 6
        return 1 if self.damages else 0


class _InventoryWait:
    """Waits for the leader's inventories, at the first page that lacks replicas.

    A recovery records files without their places.  They only seem to have no copy until the inventories have come.
    """

    def __init__(self, context: Context, report: Report) -> None:
        self._context = context
        self._report = report
        self._is_due = False

    async def begin(self) -> None:
        """Note whether an inventory is owed.  That must be known before the first page is asked for."""
        self._is_due = await self._owed() > 0

    async def is_outdated(self, page: SurveyPage) -> bool:
        """Wait if this is that page, and return whether it was."""
        if not (self._is_due and _lacks_replicas(page)):
            return False
        self._is_due = False

        clock = self._context.runtime.reactor
        deadline = clock.seconds() + INVENTORY_PATIENCE
        while (owed := await self._owed()) and clock.seconds() < deadline:
            await pause(clock, POLL_INTERVAL)
        self._report.uncounted_disks = owed
        return True

    async def _owed(self) -> int:
        return (await self._context.ask(GetRedundancy(), Redundancy)).owed_inventories


def _lacks_replicas(page: SurveyPage) -> bool:
    """Whether the metadata knows fewer places of a chunk than it should have."""
    files = (Part(file.info, file.chunks, {}, last=False) for file in page.files)
    return any(part.recorded(chunk) < part.scheme(chunk).pieces for part in files for chunk in part.chunks)


async def check_files(
    context: Context,
    prefix: str,
    found: Callable[[Finding], None],
    *,
    deep: bool = False,
    repair: bool = False,
    parallel: int = 4,
    progress: Callable[[Report], None] | None = None,
) -> Report:
    """Check every file whose name starts with ``prefix``, and call ``found`` with each finding once it is confirmed.

    :param deep: read and verify every replica too, ``parallel`` at once.
    :param repair: with ``deep``, report bad replicas, so that they are set aside and replaced.
    :param progress: called with what was looked at so far.
    """
    record = RecordCheck()
    replicas = DeepCheck(context, parallel, repair, partial(_still, context))
    report = Report()
    last_affected = None
    has_failed: dict[str, bool] = {}  # the disks of suspect servers

    lost = LostContents(context)

    def tell(finding: Finding) -> None:
        nonlocal last_affected
        report.damages[finding.damage] += 1
        if finding.file_id != last_affected:
            last_affected = finding.file_id
            report.affected += 1
        found(finding)

    inventories = _InventoryWait(context, report)
    await inventories.begin()
    surveyed = parts(context, prefix, inventories.is_outdated)

    async for part, of_replicas in _read(surveyed, replicas, CHUNKS_PER_READER * parallel if deep else 0):
        findings = record.take(part)
        for finding in [] if deep else on_suspect_servers(part):
            if finding.node not in has_failed:
                servers = (await context.ask(GetStatus(), Status)).chunk_servers
                has_failed[finding.node] = finding.node in failed_servers(servers)
            if has_failed[finding.node]:
                findings.append(finding)
            else:
                report.silent[finding.node] += 1

        for finding in [each for each in findings if await _still(context, part, each)] + of_replicas:
            placed = evolve(finding, is_past=part.is_past, is_shared=part.is_shared)
            may_affect_others = finding.damage in UNREADABLE and not part.is_past
            if not (may_affect_others and await lost.hold(placed)):
                tell(placed)

        report.past += part.is_past and part.last
        report.files = record.files
        report.chunks = record.chunks
        report.bytes = record.bytes
        report.replicas = replicas.replicas
        if progress is not None:
            progress(report)

    async for finding in lost.findings(prefix):
        tell(finding)
    return report


async def _read(
    surveyed: AsyncIterator[Part], replicas: DeepCheck, at_once: int
) -> AsyncIterator[tuple[Part, list[Finding]]]:
    """
    Yield each part with the findings about its replicas.  Small files are read together, about ``at_once`` chunks of
    them.  With 0 nothing is read.
    """
    batch: list[Part] = []
    chunks = 0
    async for part in surveyed:
        if not at_once:
            yield part, []
            continue
        batch.append(part)
        chunks += len(part.chunks) or 1
        if chunks >= at_once:
            for pair in zip(batch, await replicas.take(batch), strict=True):
                yield pair
            batch = []
            chunks = 0
    for pair in zip(batch, await replicas.take(batch), strict=True):
        yield pair


async def _still(context: Context, part: Part, finding: Finding) -> bool:
    """Whether a finding still holds.  It does not if the file was deleted, or the replica was moved, since the survey.

    A node reports the fault that our read has shown it, so the replica may be struck off by now.  Wrong bytes are
    reported all the same.  So is a missing replica that has left its chunk short, which a move never does.
    """
    file_id = FileId(finding.file_id)
    try:
        is_about_record = not finding.node or finding.index is None
        if is_about_record or finding.damage is Damage.CORRUPT:
            await _file(context, file_id)
            return True

        seen = next(chunk for chunk in part.chunks if chunk.index == finding.index)
        for chunk in (await context.ask(ListChunks(file_id, seen.index, 1), ChunkPage)).chunks:
            is_same = (chunk.index, chunk.generation) == (seen.index, seen.generation)
            has_same_scheme = (chunk.stripe and chunk.stripe.scheme) == (seen.stripe and seen.stripe.scheme)
            if not (is_same and has_same_scheme):
                continue
            if any(replica.node == finding.node for replica in chunk.holders):
                return True

            # The replica is off the record.  If it was moved, another one has taken its place.
            before = {node.name for node in part.readable(seen) if node.state not in UNCOUNTED}
            left = sum(replica.node in before or replica.state not in UNCOUNTED for replica in chunk.holders)
            if finding.damage is Damage.MISSING and left < len(before):
                wanted = chunk.stripe.scheme.pieces if chunk.stripe else (await _file(context, file_id)).replication
                return left < wanted
    except FileNotFound:
        return False
    return False


async def _file(context: Context, file_id: FileId) -> FileInfo:
    """Look up a file by its id, also if only the history keeps it.  Raises FileNotFound."""
    return await context.ask(GetFile(None, file_id, when=When()), FileInfo)
