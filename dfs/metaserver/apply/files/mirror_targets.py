"""The rules for what is kept beside a mirror's record: its stored target, the machine that runs it, the buckets that it
leaves out, and the notes of its runner.
"""

from attrs import evolve

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.files import mirrors, whole_mirrors
from dfs.metaserver.tables.records import TargetRecord
from dfs.metaserver.tables.schema import MIRROR_TARGETS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, PreconditionFailed


def configure(state: Transaction, command: commands.ConfigureMirror) -> m.Mirror:
    name = command.name
    if (new := command.new) is not None:
        whole_mirrors.add(
            state, m.AddMirror(command.operation, name, new.folder, new.user, new.alarm_ms, new.public_key)
        )
    mirror = mirrors.named(state, name)
    record = state.get(MIRROR_TARGETS, name) or TargetRecord()
    former = record.details

    details = evolve(former, left_out=_left_out(mirror, former.left_out, command))
    if command.target is not None:
        if new is None and command.target.is_encrypted != former.is_encrypted:
            raise BadRequest(f"the encryption of the mirror {name} cannot be turned on or off", "add another mirror")
        if new is None and command.target.is_repository != former.is_repository:  # dfs 0.8.0 drops the key file
            raise BadRequest(f"the format of the backup {name} cannot be changed", "use the newest `dfs` command")
        details = evolve(details, target=command.target, machine=command.machine, edition=state.stamp())
        if former.target is not None and _place_of(former.target) != _place_of(command.target):
            details = evolve(
                details,
                disk=m.RemovableState.UNKNOWN,
                test=None,
                accepts_no_history=False,
                shares_disk=False,
                history=None,
            )
        record = evolve(record, secrets=command.secrets)
    state.put(MIRROR_TARGETS, name, evolve(record, details=details))

    for folder in sorted({*former.left_out} ^ {*details.left_out}):
        whole_mirrors.reconsider(state, name, folder)
    return mirror


def _place_of(target: m.MirrorTarget) -> tuple[str, ...]:
    return target.address, target.endpoint_url, target.folder_id


def _left_out(mirror: m.Mirror, former: tuple[str, ...], command: commands.ConfigureMirror) -> tuple[str, ...]:
    """The buckets that a mirror leaves out after the command.  Raises BadRequest."""
    if (command.leave_out or command.include) and not mirror.is_whole:
        raise BadRequest(f"the mirror {mirror.name} copies only one bucket, so it leaves none out")
    for folder in command.leave_out:
        whole_mirrors.check_bucket(folder)

    folders = sorted({*former, *command.leave_out} - {*command.include})
    if len(folders) > m.MAX_LEFT_OUT or sum(len(each.encode()) for each in folders) > m.MAX_LEFT_OUT_LENGTH:
        raise BadRequest(f"a mirror leaves at most {m.MAX_LEFT_OUT} buckets out", "mirror single buckets instead")
    return tuple(folders)


def note(state: Transaction, command: m.NoteMirror) -> m.Done:
    mirror = mirrors.named(state, command.name)
    if mirror.folder != command.folder:  # the user's rights were checked for the folder of the command
        raise PreconditionFailed(f"the mirror {mirror.name} is one of another folder now", hint="start it again")
    record = state.get(MIRROR_TARGETS, mirror.name) or TargetRecord()
    details = record.details
    disk = details.disk if command.disk is None else command.disk
    test = details.test if command.test is None else _after_test(state, details.test, command.test)
    details = evolve(
        details,
        disk=disk,
        test=test,
        accepts_plain=details.accepts_plain or command.accepts_plain,
        accepts_no_history=details.accepts_no_history or command.accepts_no_history,
        shares_disk=details.shares_disk if command.shares_disk is None else command.shares_disk,
        history=details.history if command.history is None else command.history,
    )
    state.put(MIRROR_TARGETS, mirror.name, evolve(record, details=details))
    return m.Done()


def _after_test(state: Transaction, former: m.BackupTest | None, test: m.BackupTest) -> m.BackupTest:
    """The outcome to store.  A sample that finds nothing does not end what an earlier one has found.  One that began
    before the stored test is dropped, because a repair may have mended what it saw.
    """
    if former is not None and not test.is_of_all:
        if test.stamp != former.stamp:
            return former
        if former.wrong and not test.wrong:
            test = evolve(former, next_name=test.next_name, next_offset=test.next_offset)
    return evolve(test, stamp=state.stamp(), at_ms=state.wall_ms())


def assign(state: Transaction, command: commands.AssignMirror) -> m.Done:
    record = state.get(MIRROR_TARGETS, command.name)
    if record is not None and (record.details.machine, record.details.edition) == (command.former, command.edition):
        state.put(MIRROR_TARGETS, command.name, evolve(record, details=evolve(record.details, machine=command.machine)))
    return m.Done()


def reseal(state: Transaction, command: commands.ResealTarget) -> m.Done:
    record = state.get(MIRROR_TARGETS, command.name)
    if record is not None and record.secrets == command.former:
        state.put(MIRROR_TARGETS, command.name, evolve(record, secrets=command.secrets))
    return m.Done()
