"""The rules for the mounts that hold file locks.  The tables have only who they are, so that a new leader knows whom to
wait for, and so that the changes of a removed one are refused (dfs.protocol.messages.claims).
"""

from dfs.metaserver.apply.commands import AddHolder
from dfs.metaserver.tables.schema import LOCK_HOLDERS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import Done, RemoveHolder


def add(state: Transaction, command: AddHolder) -> Done:
    if not state.has(LOCK_HOLDERS, command.holder):
        state.put(LOCK_HOLDERS, command.holder, command.user.encode())
    return Done()


def remove(state: Transaction, command: RemoveHolder) -> Done:
    state.put(LOCK_HOLDERS, command.holder, None)
    return Done()
