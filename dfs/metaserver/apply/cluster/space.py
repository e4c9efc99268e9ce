"""The hourly samples of used space, from which the console tells when the disks will be full."""

from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import SpaceRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import Done, RecordSpace
from dfs.protocol.messages.trends import SPACE_HOURS


def record_space(state: Transaction, command: RecordSpace) -> Done:
    """Store a sample of the used space, unless its hour has one.  Samples are dropped in the order of their arrival, so
    those of a gateway with a wrong clock go away too.
    """
    samples = (state.get(schema.SPACE) or SpaceRecord()).samples
    if all(each.hour != command.sample.hour for each in samples):
        state.put(schema.SPACE, SpaceRecord((*samples, command.sample)[-SPACE_HOURS:]))
    return Done()
