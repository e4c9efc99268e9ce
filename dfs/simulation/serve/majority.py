"""Reads from a machine's drives whether its members could elect a leader by themselves.  Then `dfs serve --recover`
must refuse, because a recovery may lose the latest changes.
"""

from collections.abc import Iterable, Iterator

from attrs import frozen

from dfs.disk.errors import DiskError
from dfs.metaserver.damaged_tables import has_tables
from dfs.raft.errors import RaftError
from dfs.raft.survivor import LogEnd, log_end
from dfs.runtime.disk_names import METADATA
from dfs.simulation.serve.drives import ROOT, Drive
from dfs.simulation.serve.holdings import is_shut_out, record_of

FOLDER = f"{ROOT}/{METADATA}"


@frozen
class _Member:
    name: str
    end: LogEnd
    has_tables: bool


def _members_on(drives: Iterable[Drive]) -> Iterator[_Member]:
    for drive in drives:
        record = record_of(drive)
        is_full = bool(drive.files.volume.foreign)  # a member may not be able to start there
        if record is None or not record.member or is_full or is_shut_out(drive):
            continue
        files = drive.image()  # opening a log may repair it
        try:
            end = log_end(files, f"{FOLDER}/raft")
        except RaftError, DiskError:
            continue  # a member that has only begun
        yield _Member(record.member, end, has_tables(files, FOLDER))


def has_majority(drives: Iterable[Drive]) -> bool:
    """Whether these drives hold a majority of three or more voters.  They must agree on who votes, and the member with
    the longest log must have its tables.
    """
    members = sorted(_members_on(drives), key=lambda each: (each.end.term, each.end.index, each.has_tables))
    if not members or not members[-1].has_tables:
        return False
    configuration = members[-1].end.configuration
    agreeing = {each.name for each in members if each.end.configuration == configuration}
    voters = set(configuration.voters)
    return len(voters) > 2 and members[-1].name in voters and len(agreeing & voters) >= configuration.quorum
