"""The rule for the list of targets that are notified of problems, or of the events of buckets."""

from dfs.metaserver.apply.commands import NoteFailingTargets, ResealNotifyTarget
from dfs.metaserver.apply.files import subscriptions
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import FailingTarget, NotifyRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import ChangeNotifyTarget, Done, NotifyTarget
from dfs.protocol.messages.notify import MAX_EVENT_TARGETS, MAX_TARGETS


def change_target(state: Transaction, command: ChangeNotifyTarget) -> Done:
    """Add or remove a notification target.  Adding one again keeps its position, and gives a named one its new URL and
    token.
    """
    record = state.get(schema.NOTIFY_TARGETS) or NotifyRecord()
    targets = record.targets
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
    failing = tuple(each for each in record.failing if each.target in targets)
    state.put(schema.NOTIFY_TARGETS, NotifyRecord(targets, failing))
    return Done()


def reseal(state: Transaction, command: ResealNotifyTarget) -> Done:
    """Store a target in a newer seal.  One that was removed or changed meanwhile stays so."""
    record = state.get(schema.NOTIFY_TARGETS) or NotifyRecord()

    def resealed(target: NotifyTarget) -> NotifyTarget:
        return command.target if target == command.former else target

    if command.former in record.targets:
        targets = tuple(dict.fromkeys(map(resealed, record.targets)))
        failing = tuple(FailingTarget(resealed(each.target), each.since_ms) for each in record.failing)
        state.put(schema.NOTIFY_TARGETS, NotifyRecord(targets, failing))
    return Done()


def note_failing(state: Transaction, command: NoteFailingTargets) -> Done:
    """Record which targets fail.  One that has failed before keeps its time."""
    record = state.get(schema.NOTIFY_TARGETS) or NotifyRecord()
    since = {each.target: each.since_ms for each in record.failing}
    targets = (each for each in record.targets if each in command.targets)
    failing = tuple(FailingTarget(each, since.get(each, state.head.time_ms)) for each in targets)
    state.put(schema.NOTIFY_TARGETS, NotifyRecord(record.targets, failing))
    return Done()
