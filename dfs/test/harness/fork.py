"""The `dfs` command as a fork of the test's process, which has imported all that the command needs.

To start an interpreter and import Twisted and the client takes half a second of CPU time, a command itself a few
hundredths, and the tests on real processes run hundreds of commands.  A fork is a process as any other, with its own
environment, folder, streams, signals, reactor and exit code.  That the installed command starts is shown where the
tests carry out the scripts of doc/machines.md.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Callable, Mapping
from importlib import import_module
from pkgutil import iter_modules

import dfs.cli.bench.command
import dfs.cli.cluster.command
import dfs.cli.commands
import dfs.cli.files
import dfs.cli.run
import dfs.cli.sync
from dfs.cli.main import main
from twisted import internet

for _room in (dfs.cli.commands, dfs.cli.files):
    for _module in iter_modules(_room.__path__, f"{_room.__name__}."):
        import_module(_module.name)  # else each fork would import anew what its command needs


def in_place(words: tuple[str, ...], environment: Mapping[str, str]) -> Callable[[], None]:
    """For Popen's ``preexec_fn``: it runs the command where another program would be started, and does not return."""

    def run() -> None:
        gc.freeze()
        null = os.open(os.devnull, os.O_RDWR)
        for name in os.listdir("/proc/self/fd"):
            if int(name) > 2:  # files of the test, and the pipe by which Popen waits for the other program
                os.dup2(null, int(name))
        if sys.modules.pop("twisted.internet.reactor", None):  # of another test, if trial runs several here
            del vars(internet)["reactor"]
        signal.signal(signal.SIGPIPE, signal.SIG_IGN)  # as an interpreter begins
        os.environ.clear()
        os.environ.update(environment)
        sys.stdin, sys.stdout, sys.stderr = open(0), open(1, "w"), open(2, "w", 1)  # noqa: SIM115 - until it ends
        sys.argv = ["dfs", *words]
        code: object = 1
        try:
            code = main()
        except SystemExit as end:
            code = end.code
        except BaseException:
            sys.excepthook(*sys.exc_info())
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code if isinstance(code, int) else int(code is not None))

    return run
