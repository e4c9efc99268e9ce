"""Formats the welcome text of `dfs serve`: how to use the cluster, how much fits, and how safe the files are.  Pure."""

import shlex
from collections import Counter
from collections.abc import Mapping, Sequence

from attrs import evolve

from dfs.cli.admin.status import advice_lines, problem_lines, witness_lines
from dfs.cli.output import printable
from dfs.health import Health, Tone, Verdict
from dfs.health.advice import use_small_machine
from dfs.health.capacity import fitting, room_sentences, small_machines
from dfs.health.layout import Layout
from dfs.health.words import count, joined, scheme_name, sentence_of
from dfs.protocol.messages import ProblemKind
from dfs.protocol.redundancy import Scheme, best_scheme, is_weaker
from dfs.runtime.units import format_size


def unknown(why: str) -> Health:
    """Return a stand-in Health for a cluster that serves, but does not report its health."""
    detail = joined(sentence_of(why), "`dfs status` asks again.")
    return Health(Verdict(Tone.DOUBT, "How safe the files are is not known.", detail), (), Layout())


def safety(health: Health, scheme: Scheme) -> str:
    """Format the default scheme and the verdict of `dfs status` as one line."""
    return joined(f"Files have {scheme_name(scheme)} by default.", health.verdict.headline, health.verdict.detail)


def document(urls: Sequence[str], disks: Mapping[str, str], health: Health, scheme: Scheme) -> dict[str, object]:
    """Build the document that `dfs serve --json` prints at its start.

    :param disks: the paths of this machine's disks, by name.
    """
    room = health.room.fits if health.room else 0
    survives = safety(health, scheme)
    found = {"urls": list(urls), "disks": dict(disks), "scheme": str(scheme), "room": room, "survives": survives}
    return found | {"machine_safe_room": health.room.machine_safe if health.room else None}


def for_small_machine(health: Health, host: str) -> Health:
    """Return the Health with the advice for this machine, if it has far less space than the others.  Status
    gives that only while the machine limits the cluster.
    """
    if health.room is None or host not in small_machines(health.layout):
        return health
    step = use_small_machine(host, health.layout, health.room)
    is_said = step in health.advice or any(step in problem.advice for problem in health.problems)
    return health if is_said else evolve(health, advice=(step, *health.advice))


def lines(
    urls: Sequence[str], cluster: Sequence[str], health: Health, scheme: Scheme, is_inner: bool = False
) -> list[str]:
    """Format the welcome text.

    :param cluster: the flags that name this cluster to the `dfs` command, if any have to.
    :param is_inner: the URLs lead here only from inside a container.
    """
    where = "  and  ".join(urls)
    console = f"{urls[0]}/_console/"
    if is_inner:
        ports = [f"{url.partition(':')[0].upper()} on port {url.rpartition(':')[2]}" for url in urls]
        where = f"{' and '.join(ports)} of this container"
        console = "the same, in a browser"
    dfs = shlex.join(["dfs", *cluster])
    # What is in the way of a conversion is that of its latest try, which may have come before all disks were there.
    problems = [problem for problem in health.problems if problem.kind is not ProblemKind.CONVERSION]
    return [
        f"S3       {where}",
        f'keys     eval "$({dfs} login --s3)"',
        f"console  {console}  (`{dfs} console` signs you in)",
        f"room     {_capacity(health, scheme, dfs)}",
        *([f"         {more}"] if health.room and (more := room_sentences(health.room)) else []),
        *witness_lines(health.layout),
        printable(safety(health, scheme)),
        *(line for problem in problems for line in problem_lines(problem, cluster)),
        *advice_lines(health, cluster),
    ]


def _capacity(health: Health, scheme: Scheme, dfs: str) -> str:
    """Say how much data fits, and how much would with a cheaper scheme.  No scheme is suggested while a disk is
    missing.
    """
    if health.room is None:
        return "not known yet"
    fits = health.room.fits
    working = [disk for disk in health.layout.disks if disk.is_working]
    machines = [*Counter(disk.host for disk in working).values()]
    said = f"{format_size(fits)} of files fit on {count(len({disk.drive for disk in working}), 'disk')}"
    said += f" of {len(machines)} machines" if len(machines) > 1 else ""
    if not fits:
        return f"{said} with full redundancy"
    best = best_scheme(machines)
    if best.is_coded and len(working) == len(health.layout.disks) and (more := fitting(best, working)) > fits:
        less = ", which survives less" if is_weaker(best, scheme, machines) else ""
        said += f" ({format_size(more)} after `{dfs} redundancy / {best.word}`{less})"
    return said
