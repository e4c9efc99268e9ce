"""The rule for the list of targets that are notified of problems, or of the events of buckets."""

from dfs.metaserver.apply.commands import ResealNotifyTarget
from dfs.metaserver.apply.files import subscriptions
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import NotifyRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import ChangeNotifyTarget, Done, NotifyTarget
from dfs.protocol.messages.notify import MAX_EVENT_TARGETS, MAX_TARGETS


def change_target(state: Transaction, command: ChangeNotifyTarget) -> Done:
    """Add or remove a notification target.  Adding one again keeps its position, and gives a named one its new URL and
    token.
    """
    targets = (state.get(schema.NOTIFY_TARGETS) or NotifyRecord()).targets
    given = command.target

    def is_given(target: NotifyTarget) -> bool:
        return target.name == given.name if given.name else target == given

    if command.remove:
        if given.name:
            subscriptions.forget_target(state, given.name)
        targets = tuple(each for each in targets if not is_given(each))
    elif any(map(is_given, targets)):
        targets = tuple(given if is_given(each) else each for each in targets)
    else:
        limit = MAX_EVENT_TARGETS if given.name else MAX_TARGETS
        if sum(bool(each.name) == bool(given.name) for each in targets) >= limit:
            raise BadRequest(f"there are {limit} targets already", "remove one with `dfs notify remove`")
        targets = (*targets, given)
    state.put(schema.NOTIFY_TARGETS, NotifyRecord(targets))
    return Done()


def reseal(state: Transaction, command: ResealNotifyTarget) -> Done:
    """Store a target in a newer seal.  One that was removed or changed meanwhile stays so."""
    targets = (state.get(schema.NOTIFY_TARGETS) or NotifyRecord()).targets
    if command.former in targets:
        resealed = (command.target if each == command.former else each for each in targets)
        state.put(schema.NOTIFY_TARGETS, NotifyRecord(tuple(dict.fromkeys(resealed))))
    return Done()
