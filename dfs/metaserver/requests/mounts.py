"""Handles the reports of mounts that keep files which they could not store.  Each is an alarm while it is repeated."""

from collections.abc import Callable

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.protocol.errors import Busy, PermissionDenied
from dfs.protocol.messages import Action, Done, ProblemKind, ReportKeptCopies
from dfs.protocol.rights.evaluation import Principal

MAX_FOLDERS = 16  # any writer may report, so these alarms must not crowd out the others
MAX_SHOWN = 200  # characters of a machine's name and of a folder
MOUNT_SILENCE = 60.0
"""Seconds after its last report at which a mount is taken to have ended."""


def _shown(text: str) -> str:
    """Make a client's text safe to print, and short enough for an alarm."""
    return "".join(letter if letter.isprintable() else "?" for letter in text[:MAX_SHOWN])


class MountRequests:
    """
    Handles the reports of mounts.

    :param leading: the present leadership; raises DFSError where there is none.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._leading = leading
        self._heard_at: dict[str, float] = {}

    async def report_kept_copies(self, report: ReportKeptCopies, user: Principal) -> Done:
        if not user.is_granted(Action.PUT.value):
            raise PermissionDenied(f"{user.name} may write no files, and so has none that could not be stored")
        self._leading()
        machine, folder = _shown(report.machine), _shown(report.path)
        subject = f"{machine}:{folder}"
        if not report.count:
            self._forget(subject)
            return Done()
        if subject not in self._heard_at and len(self._heard_at) >= MAX_FOLDERS:
            raise Busy(f"{MAX_FOLDERS} mounts have reported files that they could not store already")

        files = "1 file" if report.count == 1 else f"{report.count:,} files"
        message = f"the mount on {machine} could not store {files}, and keeps the bytes in {folder}"
        self._heard_at[subject] = self._services.seconds()
        self._services.alarms.set(ProblemKind.NOT_STORED, subject, message)
        return Done()

    def forget_silent(self) -> None:
        """End the alarms of mounts that no longer report to this server."""
        now = self._services.seconds()
        for subject in [each for each, heard_at in self._heard_at.items() if now - heard_at >= MOUNT_SILENCE]:
            self._forget(subject)

    def _forget(self, subject: str) -> None:
        self._heard_at.pop(subject, None)
        self._services.alarms.clear(ProblemKind.NOT_STORED, subject)
