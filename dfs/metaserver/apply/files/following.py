"""The rules by which moved or shared bytes follow the redundancy policies of the folders whose files show them; see
dfs.metaserver.tables.policies.
"""

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import FollowFolder
from dfs.metaserver.apply.files.extents import MAX_ROWS
from dfs.metaserver.tables.policies import Policies, contents
from dfs.metaserver.tables.records import FileRecord, FollowedRecord
from dfs.metaserver.tables.schema import FOLLOWED
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL_5
from dfs.protocol.messages.folders import top_folder


def moved(state: Transaction, file_id: int, former_name: str, file: FileRecord) -> None:
    """Make a renamed file's bytes follow the redundancy policy of its new top folder.  A composed file may have many
    rows, so it is only marked for the leader.
    """
    source = top_folder(former_name)
    target = top_folder(file.name)
    if source == target or not file.size or not state.has_level(LEVEL_5):
        return
    policies = Policies(state)
    record = state.get(FOLLOWED, file_id)
    former = policies.of_folder(source)
    present = policies.of_folder(target)
    if not file.extents:
        is_alone = policies.shows_alone(file, file_id, file)
        if record is None and (former == present or (is_alone and former.policy == present.policy)):
            return
        followed = record.folders if record else (source,)
        folders = (target,) if is_alone else policies.joined(followed, target)
        state.put(FOLLOWED, file_id, FollowedRecord(folders))
    walks.moved(state, file_id)


def restored(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Mark a restored file's bytes for a check of their redundancy.  They may have stopped following its folder, if
    that was gone or the file was only a short-lived stand-in.
    """
    if file.extents:
        walks.moved(state, file_id)
    for content in contents(state, file, 0, MAX_ROWS) if file.extents else (file_id,):
        if state.has(FOLLOWED, content):
            walks.moved(state, content)


def follow(state: Transaction, command: FollowFolder) -> Changed:
    file = state.file(command.file_id)
    policies = Policies(state)
    count = 0
    if file is None:
        return Changed(0)
    for content in contents(state, file, command.first_row, MAX_ROWS) if file.extents else (command.file_id,):
        if (folders := policies.after_showing(file, content)) is not None:
            state.put(FOLLOWED, content, FollowedRecord(folders))
            walks.moved(state, content)
            count += 1
    return Changed(count)
