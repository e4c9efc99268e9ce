"""Programs as forks of the test's process, which has imported all that they need.

To start an interpreter and import Twisted and dfs takes half a second of CPU time.  A command itself takes a few
hundredths, and the tests run thousands.  A fork is a process as any other, with its own command line, environment,
folder, streams, signals, reactor and exit code.  The tests that type the guides start real interpreters.
"""

import atexit
import ctypes
import gc
import os
import signal
import struct
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from importlib import import_module
from pathlib import Path
from pkgutil import iter_modules
from typing import Any, NoReturn

from twisted.logger import globalLogBeginner

import dfs.cli.admin
import dfs.cli.files
from dfs.cli.main import main
from dfs.cli.serve import launcher
from dfs.codec.compile import Codec
from twisted import internet

COMMAND = (sys.executable, "-m", "dfs.cli.main")
"""The words of `dfs` that :func:`in_place` knows."""
CLONE_NEWNET = 0x40000000
PR_SET_MM, PR_SET_MM_MAP = 35, 14

for _name in ("dfs.cli.serve.command", *launcher.SHARED_MODULES):
    import_module(_name)  # else each fork would import anew what it needs
for _room in (dfs.cli.admin, dfs.cli.files):
    for _module in iter_modules(_room.__path__, f"{_room.__name__}."):
        import_module(_module.name)


def warm_up() -> None:
    """Do once what each fork would do at its first message.  It takes a second."""
    for codec in [each for each in gc.get_objects() if isinstance(each, Codec)]:
        codec._read, codec._write  # noqa: B018 - they are compiled at their first use
    launcher.prepare_for_sharing(keeps_annotations=True)


def enter_network(path: str) -> None:
    """This thread, and the threads and programs that it starts, use that network namespace."""
    with open(path, "rb") as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"the network namespace {path} cannot be entered")


def in_place(command: Sequence[str], environment: Mapping[str, str]) -> Callable[[], None] | None:
    """Popen's ``preexec_fn`` that runs a command in the fork, or None if the command needs a program of its own.

    It knows ``COMMAND`` and ``python -c``, also behind ``nsenter --net=PATH``.
    """
    words, network = [str(word) for word in command], ""
    if words[0] == "nsenter" and words[1].startswith("--net="):
        network, words = words[1].removeprefix("--net="), words[2:]
    is_known = tuple(words[:3]) == COMMAND or words[:2] == [sys.executable, "-c"]
    is_this_tree = environment.get("PYTHONPATH") == os.environ.get("PYTHONPATH")
    return partial(_become, words, dict(environment), network) if is_known and is_this_tree else None


def _become(words: list[str], environment: dict[str, str], network: str) -> None:
    """Returns only if the kernel cannot show the command line, by which `dfs cluster` knows its servers.  Then Popen
    starts the real program."""
    gc.freeze()
    line = ctypes.create_string_buffer(b"\0".join(map(os.fsencode, words)))
    if not _show_as_command_line(line) and words[1] == "-c":
        return
    if network:
        enter_network(network)
    null = os.open(os.devnull, os.O_RDWR)
    for name in os.listdir("/proc/self/fd"):
        if int(name) > 2:  # files of the test, and the pipe by which Popen waits for the other program
            os.dup2(null, int(name))
    if sys.modules.pop("twisted.internet.reactor", None):  # of the command that starts us, or of another test
        del vars(internet)["reactor"]
    globalLogBeginner._temporaryObserver = lambda event: None  # or it warns that trial has begun to log already
    signal.set_wakeup_fd(-1)
    for number in (signal.SIGTERM, signal.SIGCHLD, signal.SIGALRM):
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    atexit._clear()
    os.environ.clear()
    os.environ.update(environment)
    stream = partial(open, closefd=False)  # a fork of this fork drops these objects, and keeps the descriptors
    sys.stdin, sys.stdout, sys.stderr = stream(0), stream(1, "w"), stream(2, "w", 1)
    sys.orig_argv, sys.argv = words, [words[1] if words[1] == "-c" else "dfs", *words[3:]]
    _run(partial(_script, words[2]) if words[1] == "-c" else _command)


def _show_as_command_line(line: ctypes.Array[ctypes.c_char]) -> bool:
    """Have /proc show these bytes, and say whether that worked.  The call takes the whole layout of the memory."""
    libc = ctypes.CDLL(None)
    libc.sbrk.restype = ctypes.c_size_t
    stat = dict(enumerate(Path("/proc/self/stat").read_text().rpartition(")")[2].split(), 3))  # as proc(5) counts
    code, data, heap, stack, environment = (
        [int(stat[field]) for field in fields] for fields in ((26, 27), (45, 46), (47,), (28,), (50, 51))
    )
    arguments = ctypes.addressof(line), ctypes.addressof(line) + len(line)
    layout = struct.pack("12QIi", *code, *data, *heap, libc.sbrk(0), *stack, *arguments, *environment, 0, 0, -1)
    return not libc.prctl(PR_SET_MM, PR_SET_MM_MAP, layout, ctypes.c_long(len(layout)), ctypes.c_long(0))


class _ForkingPopen(subprocess.Popen[bytes]):
    """For the servers that `dfs cluster` starts."""

    def __init__(self, command: Sequence[str], **options: Any) -> None:
        if "twisted.scripts.twistd" in str(command):
            options["preexec_fn"] = in_place(command, options["env"])
        super().__init__(command, **options)


def _command() -> int:
    vars(subprocess)["Popen"] = _ForkingPopen
    # This fork has the modules already.  To collect their garbage would take seconds, and copy all that it shares.
    vars(launcher)["prepare_for_sharing"] = lambda: None
    return main()


def _script(source: str) -> None:
    try:
        exec(source, {"__name__": "__main__"})  # noqa: S102 - what `python -c` does
    finally:
        vars(threading)["_shutdown"]()
        atexit._run_exitfuncs()


def _run(program: Callable[[], object]) -> NoReturn:
    """End as an interpreter does."""
    code: object = 1
    try:
        code = program()
    except SystemExit as end:
        code = end.code
    except BaseException:
        sys.excepthook(*sys.exc_info())
    if not isinstance(code, int | None):
        print(code, file=sys.stderr)  # noqa: T201
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code if isinstance(code, int) else int(code is not None))
