"""The errors that cross the wire, with one class for each error code.

Each class says what its receiver had better do (:class:`Advice`) and which exit
code the command line gives it.  Codes are never reused.  A message for the user
is the first argument; ``hint`` says what to do next; ``nodes`` names the nodes
concerned and ``leader`` the address to go to, where there is one.

Where Python has a class for the same thing ours is one of these too, so that ``except FileNotFoundError`` catches it.
An ``except OSError`` that means the operating system has no call of ours within it.
"""

import enum
import errno as numbers
from typing import ClassVar

CHECK_MTU = "check the MTU of each interface, VPN and tunnel on the way"
UPLOAD_ANEW = "bring those disks back, or upload the file again from its start (`dfs put --no-resume`)"
"""The hint when an upload has lost a chunk.  Clients recognise that refusal by it, so it must not be reworded."""


class Advice(enum.Enum):
    """Whether a caller should give up after an error, retry, or try another node."""

    FAIL = "fail"  # the same request will fail again
    RETRY = "retry"  # the same request, a little later
    ELSEWHERE = "elsewhere"  # the same request to another node


class DFSError(Exception):
    """The base class of all dfs errors.  Only subclasses are sent to peers, each with its own code."""

    code: ClassVar[int] = 0
    advice: ClassVar[Advice] = Advice.FAIL
    exit_code: ClassVar[int] = 1

    def __init__(self, message: str, hint: str = "", nodes: tuple[str, ...] = (), leader: str = "") -> None:
        super().__init__(message)
        error: Exception = self
        if isinstance(error, OSError):
            error.strerror = message
        if hint:
            self.add_note(hint)  # a traceback shows it
        self.message = message
        self.hint = hint
        self.nodes = nodes
        self.leader = leader


class InternalError(DFSError):
    """The peer failed in a way it did not foresee; its log has the traceback."""

    code = 1
    advice = Advice.RETRY


class BadRequest(DFSError):
    """The request breaks a rule of the protocol or a limit.  The message says which."""

    code = 2


class FileNotFound(DFSError, FileNotFoundError):
    """There is no file of this name or id."""

    code = 3
    errno = numbers.ENOENT
    exit_code = 3


class FileExists(DFSError, FileExistsError):
    """A committed file of this name is there already."""

    code = 4
    errno = numbers.EEXIST
    exit_code = 4


class NotLeader(DFSError):
    """This metadata node does not lead; ``leader`` is the address of the one that may."""

    code = 5
    advice = Advice.ELSEWHERE
    exit_code = 5


class Unavailable(DFSError, TimeoutError):
    """Too few nodes to serve the request now (no leader, no quorum, too few chunk servers)."""

    code = 6
    errno = numbers.ETIMEDOUT
    advice = Advice.RETRY
    exit_code = 5


class Busy(DFSError):
    """A limit of work in flight is reached; nothing was done."""

    code = 7
    advice = Advice.RETRY
    exit_code = 5


class NoSpace(DFSError, OSError):
    """The disk is full."""

    code = 8
    errno = numbers.ENOSPC
    advice = Advice.ELSEWHERE
    exit_code = 5


class ReplicaCorrupt(DFSError):
    """The bytes at this node, or sent to it, do not match their checksum."""

    code = 9
    advice = Advice.ELSEWHERE
    exit_code = 6


class StaleGeneration(DFSError):
    """The chunk has another generation than the one named."""

    code = 10


class StaleEpoch(DFSError):
    """Another writer resumed this upload; this one is fenced off."""

    code = 11


class Forbidden(DFSError, PermissionError):
    """The key, MAC or grant is wrong, or this role may not ask for this."""

    code = 12
    errno = numbers.EACCES


class WrongCluster(DFSError):
    """The peer belongs to another cluster, or is not the node that it was taken for."""

    code = 13


class VersionMismatch(DFSError):
    """The peer speaks no version of the protocol that this one understands."""

    code = 14


class DeadlinePassed(DFSError, TimeoutError):
    """No answer in time; whether it took effect is unknown."""

    code = 15
    errno = numbers.ETIMEDOUT
    advice = Advice.RETRY
    exit_code = 5


class Disconnected(DFSError, ConnectionError):
    """The connection ended before the answer; whether the request took effect is unknown."""

    code = 16
    errno = numbers.ENOTCONN
    advice = Advice.RETRY
    exit_code = 5


class QuorumFailed(DFSError):
    """Fewer replicas than the write quorum became durable; ``nodes`` names those that failed."""

    code = 17
    advice = Advice.RETRY
    exit_code = 5


class SessionExpired(DFSError):
    """The client's session is beyond the window of remembered answers: never executed again."""

    code = 18


class UploadGone(DFSError):
    """The upload was deleted, aborted or has expired."""

    code = 19


class ReplicaNotFound(DFSError):
    """This chunk server does not hold that replica."""

    code = 20
    advice = Advice.ELSEWHERE
    exit_code = 6


class Cancelled(DFSError):
    """The caller gave the request up."""

    code = 21


class DiskFailed(DFSError):
    """The node's disk reported an error other than lack of space."""

    code = 22
    advice = Advice.ELSEWHERE
    exit_code = 5


class UnknownRequest(DFSError):
    """The peer does not know this kind of request (an older version during an upgrade)."""

    code = 23


class PreconditionFailed(DFSError):
    """The name has another file than the one that was to be replaced."""

    code = 24
    exit_code = 4


class PermissionDenied(Forbidden):
    """The login is missing or was revoked, or its user lacks the right.  No other try or node mends it."""

    code = 25
    exit_code = 7


class QuotaExceeded(DFSError, OSError):
    """The file does not fit the quota of its top folder."""

    code = 26
    errno = numbers.EDQUOT


class FolderNotEmpty(DFSError, OSError):
    """Names lie below the folder that was to be removed."""

    code = 27
    errno = numbers.ENOTEMPTY
    exit_code = 4


class MalformedMessage(BadRequest):
    """The bytes are not a message that the peer knows; it may be older than one of the fields."""

    code = 28


class TooManyParts(BadRequest):
    """An append or a composition does not fit into one log entry."""

    code = 29


class NotReady(Unavailable):
    """The server will be able to answer in a moment; nothing is missing in the cluster."""

    code = 30

    def __init__(self, message: str, hint: str = "ask again", nodes: tuple[str, ...] = (), leader: str = "") -> None:
        super().__init__(message, hint, nodes, leader)


class Locked(Forbidden):
    """A retention or a legal hold protects the version or the snapshot."""

    code = 40


class HistoryGone(DFSError):
    """Not all files or changes of that moment are kept any more."""

    code = 41
    exit_code = 3


class DeleteMarker(FileNotFound):
    """The version is a delete marker, which has no bytes."""

    code = 42


class Fenced(PreconditionFailed):
    """The writer asked that its changes count only while a certain file is there, and that file is gone."""

    code = 43


class ClusterFull(NoSpace):
    """The disks take no more uploads, and no space is on its way back.  The hint says what frees the most."""

    code = 44
    advice = Advice.FAIL


class FileTooLarge(NoSpace):
    """The file is larger than the free space on the disks.  Smaller ones still fit."""

    code = 45
    advice = Advice.FAIL


class NodeRemoved(Forbidden):
    """The folder of this chunk server belongs to a node that was removed from the cluster.  From level 11 on."""

    code = 46


class NoRoute(Disconnected):
    """No route leads to the peer's host.  It travels as Disconnected."""


BY_CODE: dict[int, type[DFSError]] = {
    cls.code: cls
    for cls in list(globals().values())
    if isinstance(cls, type) and issubclass(cls, DFSError) and vars(cls).get("code")
}


def error_of(code: int, message: str, hint: str = "", nodes: tuple[str, ...] = (), leader: str = "") -> DFSError:
    """Rebuild an error from the code and texts that a peer sent or the tables stored.  An unknown code gives
    InternalError.

    Before level 5, three errors were told apart by their words only.  The tables of such releases remember them
    by the code of their base class.
    """
    cls = BY_CODE.get(code, InternalError)
    if cls is BadRequest and message.startswith("malformed "):
        cls = MalformedMessage
    elif cls is BadRequest and (message.endswith(" parts here") or " parts at a time, not " in message):
        cls = TooManyParts
    elif cls is Unavailable and hint.startswith("ask again"):
        cls = NotReady
    elif cls is Forbidden and message.endswith("belongs to a node that was removed"):  # from a leader of 0.8.0
        cls = NodeRemoved
    return cls(message, hint, nodes, leader)
