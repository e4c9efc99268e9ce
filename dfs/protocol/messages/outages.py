"""Messages that report why `dfs serve` serves nothing.  They carry only facts; :mod:`dfs.health.outages` words
them and gives advice.
"""

import enum
from typing import Annotated

from dfs.codec.fields import U8, AtMost, Text
from dfs.codec.record import record
from dfs.protocol.limits import MessageText
from dfs.protocol.messages.safety import MAX_LABEL, MAX_LABELS
from dfs.protocol.values import Address, NodeName

MAX_OUTAGES = 4  # machines whose report a member keeps
MAX_PLACES = 16  # disks, machines or notes in one outage

_Text = Annotated[str, Text(MAX_LABEL)]
_Places = Annotated[tuple[_Text, ...], AtMost(MAX_PLACES)]


class OutageCause(enum.StrEnum):
    """Why a cluster has no leader.  An earlier cause explains the later ones.  Each comment says what the ``places`` of
    its ServeOutage are.
    """

    FULL_DISKS = "full-disks"  # the full disks
    TOO_OLD = "too-old"  # the machines with an old release
    INTERRUPTED_RECOVERY = "interrupted-recovery"  # its disk
    OLD_STATE = "old-state"  # none
    FORKED = "forked"  # the machine that serves the other branch
    PARTED = "parted"  # none
    DAMAGED_TABLES = "damaged-tables"  # none
    METADATA_LEFT_OUT = "metadata-left-out"  # the path that --metadata had
    FAILOVER = "failover"  # none
    NO_ADDRESS = "no-address"  # the host of --advertise or --address that the machine does not have
    OPENING = "opening"  # the disks whose members are starting
    REPLACING_TABLES = "replacing-tables"  # none
    READ_ONLY_MOUNTS = "read-only-mounts"  # the disks whose members cannot start for that reason
    FAILED_START = "failed-start"  # the disks whose members cannot start
    SERVE_ENDED = "serve-ended"  # none
    NO_DISK = "no-disk"  # the named folders
    MISSING_MEMBERS = "missing-members"  # none
    NO_ELECTION = "no-election"  # none


@record
class ServeLine:
    """The command line of `dfs serve` on a machine, as far as another `dfs serve` there must repeat it.

    :ivar metadata: the folder of --metadata, or "".
    :ivar disk_key_file: "" if the disks are not encrypted.
    :ivar platform: see :func:`dfs.runtime.container.platform`.
    """

    machine: _Text
    disks: Annotated[tuple[_Text, ...], AtMost(MAX_LABELS)]
    metadata: _Text = ""
    disk_key_file: _Text = ""
    platform: _Text = ""


@record
class ServeOutage:
    """One machine's report of why its cluster has no leader.

    :ivar cause: an OutageCause, sent as text so that a client can pass over that of a newer release.
    :ivar missing: the disks and machines that are away, as the owner knows them.
    :ivar notes: a sentence for each folder that is not used and each member that has ended, and what else was found.
    :ivar base: the folder of a member on this machine that has a state, or "".
    :ivar answering: how many of the ``members`` answer.
    """

    cause: NodeName
    host: Address
    line: ServeLine
    places: _Places = ()
    missing: _Places = ()
    notes: Annotated[tuple[MessageText, ...], AtMost(MAX_PLACES)] = ()
    base: _Text = ""
    answering: U8 = 0
    members: U8 = 0


@record
class ReportOutage:
    """`dfs serve` reports an outage to each member that answers, every few seconds.  The member passes it on in its
    Status.
    """

    outage: ServeOutage
