"""Records the outcome of a command in the audit log, in the transaction that applies it (doc/adr/audit.md).

So a change and its line exist together or not at all, after any crash, snapshot or restore.  A command that is refused,
or answered from its session, has changed nothing and gets no line here.
"""

from attrs import Factory, define

from dfs.metaserver.apply.commands import Attribution, Command, SkipIds
from dfs.metaserver.apply.table import is_change
from dfs.metaserver.tables.audit import CODEC
from dfs.metaserver.tables.schema import AUDIT
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import BeginRebuild, FileInfo, RecoverFile, RecoverList, RecoverRecipe
from dfs.protocol.messages.audit import MAX_AUDITED_NAMES, AuditedChange, AuditedName, Effect, GapCause

TRIM_STEP = 4096
"""An entry drops at most so many bytes of old changes more than it adds, so a lower limit takes effect gradually."""


@define(eq=False)
class Proposal:
    """A command that this member has proposed.  Applying it fills ``changes`` with its audit records.  This is not part
    of the replicated state.

    :ivar changes: each with its position in the tables.
    """

    payload: bytes
    changes: list[tuple[int, AuditedChange]] = Factory(list)


def record(
    state: Transaction, attribution: Attribution, answer: object, gap: GapCause, proposal: Proposal | None
) -> None:
    """Store the lines of a command that has succeeded.

    :param gap: the open gap as it was before the command.
    :param proposal: gets the lines too, if this member has proposed the command.
    """
    changes = _changes_of(state, attribution, answer)
    positions = _store(state, changes, gap, attribution.max_length)
    if proposal is not None:
        proposal.changes += zip(positions, changes, strict=True)


def pass_over(state: Transaction, command: Command) -> None:
    """Handle a successful command whose log entry does not say who asked: note a gap in the stored audit log."""
    head = state.head
    if not head.audit_end:  # the first row will tell of the gap
        return
    if isinstance(command, SkipIds | BeginRebuild | RecoverFile | RecoverRecipe | RecoverList):
        head.audit_gap = GapCause.RECOVERY
    elif not head.audit_gap and (state.audited or is_change(command)):
        head.audit_gap = GapCause.NOT_RECORDED


def _changes_of(state: Transaction, attribution: Attribution, answer: object) -> list[AuditedChange]:
    """The audit records of the command that was just applied: the names that it changed, grouped by user."""
    names = state.audited
    if not names and not attribution.is_by_name:
        names = [AuditedName(Effect.AS_REQUESTED, answer.name if isinstance(answer, FileInfo) else "")]

    default = state.audit_fields or attribution.fields
    by_file = {}
    for writer in attribution.writers:
        by_file.update(dict.fromkeys(writer.file_ids, writer.fields))
    by_fields: dict[bytes, list[AuditedName]] = {}
    for name in names:
        by_fields.setdefault(by_file.get(name.file_id, default), []).append(name)

    changes = []
    for fields, own in by_fields.items():
        for first in range(0, len(own), MAX_AUDITED_NAMES):
            part = tuple(own[first : first + MAX_AUDITED_NAMES])
            changes.append(AuditedChange(attribution.wall_ms, fields, part))
    return changes


def _store(state: Transaction, changes: list[AuditedChange], gap: GapCause, max_length: int) -> list[int]:
    """Append changes, and drop the oldest ones beyond ``max_length``.  Returns their positions."""
    head = state.head
    positions: list[int] = []
    for change in changes:
        if gap and not positions:
            change = AuditedChange(change.wall_ms, change.fields, change.names, gap)
        row = CODEC.encode(change)
        state.add(AUDIT, head.audit_end, row)
        positions.append(head.audit_end)
        head.audit_end += len(row)
    if not positions:
        return positions

    head.audit_gap = GapCause.NONE
    added = head.audit_end - positions[0]
    keep_from = min(head.audit_end - max_length, head.audit_start + added + TRIM_STEP, positions[0])
    while head.audit_start < keep_from:
        oldest = state.get(AUDIT, head.audit_start)
        assert oldest is not None  # the rows follow one another without space
        state.put(AUDIT, head.audit_start, None)
        head.audit_start += len(oldest)
    return positions
