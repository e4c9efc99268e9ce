"""What a start prints: how to use the cluster, how much fits, and how safe the files are. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from dfs.cli.commands.status import problem_lines
from dfs.cli.output import printable
from dfs.client.health import Health
from dfs.client.health.words import count, joined, scheme_name
from dfs.protocol.redundancy import Scheme
from dfs.runtime.units import format_size


def safety(health: Health, scheme: Scheme) -> str:
    """The default scheme, and the verdict of `dfs status`."""
    return joined(f"Files have {scheme_name(scheme)} by default.", health.verdict.headline, health.verdict.detail)


def lines(urls: Sequence[str], cluster: Sequence[str], health: Health, scheme: Scheme) -> list[str]:
    """:param cluster: the flags that name this cluster to the `dfs` command, if any have to."""
    dfs, working = shlex.join(["dfs", *cluster]), [disk for disk in health.layout.disks if disk.is_working]
    disks, machines = len({disk.drive for disk in working}), len({disk.host for disk in working})
    where = count(disks, "disk") + (f" of {machines} machines" if machines > 1 else "")
    fits = format_size(health.room.fits if health.room else 0)
    return [
        f"S3       {'  and  '.join(urls)}",
        f'keys     eval "$({dfs} login --s3)"',
        f"console  {urls[0]}/_console/  (`{dfs} console` signs you in)",
        f"room     {fits} of files fit on {where}{'' if health.room and health.room.fits else ' with full redundancy'}",
        printable(safety(health, scheme)),
        *(line for problem in health.problems for line in problem_lines(problem, cluster)),
    ]
