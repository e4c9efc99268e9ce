"""The daemons' logs: text, or one JSON document a line for machines that read them.

twistd begins a new file after each megabyte and would keep all; of these OLD_FILES stay.  ``--log-format json`` goes to
the same place as text (the file of ``--logfile``, or standard output under ``-n``).

Fields of a document: ``time`` (UTC, ISO 8601), ``level``, ``logger``, ``message``,
and ``traceback`` where something failed.
"""

import datetime
import json
import signal
import sys
from collections.abc import Callable
from typing import Any, TextIO

from twisted.logger import FileLogObserver, ILogObserver, LogEvent, formatEvent, textFileLogObserver
from twisted.python.logfile import LogFile

DEFAULT_FILE = "twistd.log"  # twistd's own
OLD_FILES = 30
"""Of a megabyte each."""


def format_json(event: LogEvent) -> str | None:
    """Format a log event as a line of JSON, with its newline.  Returns None for an empty event."""
    failure = event.get("log_failure")
    message = formatEvent(event)
    if not message and failure is None:
        return None
    moment = datetime.datetime.fromtimestamp(event.get("log_time", 0.0), datetime.UTC)
    level = event.get("log_level")
    line: dict[str, Any] = {
        "time": moment.isoformat(timespec="milliseconds"),
        "level": level.name if level is not None else "info",
        "logger": event.get("log_namespace", ""),
        "message": message,
    }
    if failure is not None:
        line["traceback"] = failure.getTraceback()
    return json.dumps(line, ensure_ascii=False) + "\n"


def json_observer(file: TextIO) -> ILogObserver:
    """A log observer that writes each event to ``file`` as a line of JSON."""
    observer: ILogObserver = FileLogObserver(file, format_json)
    return observer


_chosen: list[tuple[TextIO | str, Callable[[TextIO], ILogObserver]]] = []
"""Where and how twistd logs in this process: it imports its logger by name and calls it without arguments."""


def choose_log(twistd: Any, is_json: bool) -> None:
    """Configure twistd's log, in its usual place: as JSON if asked, and with a bound on the number of old files.

    :param twistd: its options, before their own ``postOptions``.
    """
    name = twistd.get("logfile")
    stdout = name == "-" or (bool(twistd.get("nodaemon")) and not name)
    if not is_json and (stdout or twistd.get("syslog") or twistd.get("logger")):
        return
    _chosen[:] = [(sys.stdout if stdout else name or DEFAULT_FILE, json_observer if is_json else textFileLogObserver)]
    twistd["logger"] = f"{__name__}.twistd_observer"


def twistd_observer() -> ILogObserver:
    """Open the log that :func:`choose_log` has chosen.  twistd calls this once the process has gone to the
    background."""
    ((place, observer),) = _chosen
    if not isinstance(place, str):
        return observer(place)
    file = LogFile.fromFullPath(place, maxRotatedFiles=OLD_FILES)
    if not signal.getsignal(signal.SIGUSR1):  # as with twistd's own the signal asks for a new file: this one is full
        signal.signal(signal.SIGUSR1, lambda *_: setattr(file, "size", file.rotateLength))
    return observer(file)
