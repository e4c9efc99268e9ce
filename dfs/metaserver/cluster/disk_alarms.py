"""The alarm for a chunk server whose disk is in trouble: which disk, and what the cluster does about it."""

from dfs.disk.probe import Condition, DiskState, describe
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages import ReportHealth

AVOIDED = "It gets no new chunks"
FAILED = "If that lasts {seconds:g} s, its replicas count as lost and are copied from other servers"
READ_ONLY = "Its replicas can still be read, and are copied to other servers that have room"


def disk_alarm(name: str, report: ReportHealth, dead_after: float) -> str:
    """The alarm message for `dfs status` about a chunk server's disk, or "" if its report shows no trouble."""
    disk = report.disk
    if not report.trouble:
        return ""
    if disk is None:
        message = f"{name}: {report.trouble}. {AVOIDED}"
    elif disk.state is DiskState.SOUND:
        message = f"{name}: {report.trouble} (at {disk.folder}). {AVOIDED}"
    else:
        effect = FAILED.format(seconds=dead_after) if disk.state is DiskState.FAILED else READ_ONLY
        message = f"{name}: the disk of {disk.folder} {describe(Condition(disk.state, disk.reason))}. {effect}"
    return message.encode()[:MAX_MESSAGE_TEXT].decode(errors="ignore")
