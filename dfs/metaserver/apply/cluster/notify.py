"""The list of targets that are notified of problems."""

from __future__ import annotations

from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import NotifyRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import ChangeNotifyTarget, Done
from dfs.protocol.messages.notify import MAX_TARGETS


def change_target(state: Transaction, command: ChangeNotifyTarget) -> Done:
    """A target that is added again stays where it is."""
    targets = (state.get(schema.NOTIFY_TARGETS) or NotifyRecord()).targets
    if command.remove:
        targets = tuple(each for each in targets if each != command.target)
    elif command.target not in targets:
        if len(targets) >= MAX_TARGETS:
            raise BadRequest(f"there are {MAX_TARGETS} targets already", "remove one with `dfs notify remove`")
        targets = (*targets, command.target)
    state.put(schema.NOTIFY_TARGETS, NotifyRecord(targets))
    return Done()
