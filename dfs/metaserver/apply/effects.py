"""Counts what each change has done, such as files stored or deleted, so that a fork can be described
(dfs.protocol.tally).  None of this is part of the replicated state.
"""

from dfs.metaserver.apply import commands as c
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.levels import TALLY_LEVEL
from dfs.protocol.tally import Effect, Tallies, with_change, with_new_tally

_COUNTED_BY_THEIR_RULES = frozenset((
    c.CommitFile, c.CommitFiles, c.FinishUploads, c.CreateFiles, c.CreateCodedFiles, c.CreateStoredFiles, c.ComposeFile,
    c.CopyPart, c.CompleteMultipart, m.DeleteFile, m.DeleteFiles, m.MarkDeleted, m.RevokeKeys,
))  # fmt: skip
"""They may touch many files or keys, or none, as the upload of a part does."""

_RENAMES = (m.RenameFile, m.RenameFolder)


def note_success(state: Transaction, command: c.Command) -> None:
    """Complete ``state.effects`` after a command has succeeded."""
    kind = type(command)
    if kind is c.BeginRun:
        state.has_begun_run = True
    elif kind is c.AddKey:
        state.effects.append(Effect.KEY_ADDED)
    elif kind not in _COUNTED_BY_THEIR_RULES:  # a rename or a restore gives a name too, but stores no file
        state.effects[:] = [Effect.RENAME if kind in _RENAMES else Effect.OTHER]


def tally(tallies: Tallies, state: Transaction, former_changes: int) -> Tallies:
    """Add the entry that was just applied to the tallies, if it is a change or begins a run, and forget its effects.

    :param former_changes: how many changes came before that entry.
    """
    changes = state.head.changes
    if state.has_begun_run:
        tallies = with_new_tally(tallies, changes) if state.has_level(TALLY_LEVEL) else tallies
    elif changes != former_changes and state.has_level(TALLY_LEVEL):
        tallies = with_change(tallies, changes, state.effects)
    state.effects = []
    state.has_begun_run = False
    return tallies
