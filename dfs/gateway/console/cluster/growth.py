"""The Growth page: used space and traffic over time, and the lines that add a disk or a machine."""

import posixpath
import shlex

from attrs import asdict

from dfs.client.admin.invitations import invitation_line, is_loopback_only, make_invitation
from dfs.gateway.console.call import Call, Document
from dfs.gateway.http import HttpError
from dfs.health import Capacity
from dfs.health.advice import ADD_DISK
from dfs.health.capacity import MIN_HOURS, RATE_HOURS, room_sentences, used_space
from dfs.health.layout import Layout, Starter
from dfs.health.words import DAY, HOUR, MINUTE, joined, rounded, sentence_of
from dfs.protocol.messages import SpaceSample
from dfs.runtime.container import INNER_ADDRESSES, POD, has_private_network
from dfs.runtime.units import format_size

MAX_FORECAST = 5 * 365 * DAY
FREE_SPACE_ADVICE = "Add a disk, or delete files and empty the trash."


def forecast(samples: list[SpaceSample], capacity: Capacity | None, can_upload: bool | None = False) -> tuple[str, str]:
    """Say when the disks will be full, as a headline and its detail.

    :param samples: oldest first; the last one is of now.
    """
    if capacity is None or capacity.written.parity < capacity.scheme.parity:
        return "The free space is not known while servers are missing.", "The Safety page says what to do."
    rate = capacity.growth
    seconds = capacity.full_in
    left = joined(f"There is free space for about {format_size(capacity.fits)} of files.", room_sentences(capacity))
    if not capacity.fits and can_upload is not False:
        detail = f"{'Uploads work, but new' if can_upload else 'New'} files may get fewer copies than they should."
        return "Too few disks have free space for full redundancy.", joined(
            detail, room_sentences(capacity), FREE_SPACE_ADVICE
        )
    if not capacity.fits:
        return "The disks are full.", FREE_SPACE_ADVICE
    if rate is None:
        return left, f"A forecast follows once the used space has been measured for {MIN_HOURS} hours."
    period = rounded(HOUR * min(RATE_HOURS, samples[-1].hour - samples[0].hour))
    if seconds is None:
        return left, f"The used space has not grown in the last {period}."
    when = (
        f"will be full in about {rounded(max(HOUR, seconds))}"
        if seconds < MAX_FORECAST
        else "last more than five years"
    )
    growth = f"The used space grew by {format_size(int(24 * rate))} a day in the last {period}."
    return f"At this rate the disks {when}.", f"{growth} {left}"


async def overview(call: Call) -> Document:
    health = await call.services.health()
    trends = await call.fs.monitor.trends()
    layout = health.layout
    now = call.services.runtime.wall_time()
    present = SpaceSample(int(now // HOUR), used_space(layout, health.healing.bytes if health.healing else 0))
    samples = [*(each for each in trends.space if each.hour < present.hour), present]
    headline, detail = forecast(samples, health.room, health.can_upload)
    return {
        "headline": headline,
        "detail": detail,
        "space": [asdict(each) for each in samples],
        "traffic": [asdict(each) for each in trends.traffic],
        "minute": int(now // MINUTE),
        "starter": layout.starter.value,
        "machines": [{"host": host, "name": layout.machine_name(host)} for host in layout.machines],
    }


def _folder(text: str) -> str:
    """Validate and normalise the path of a folder on a new disk.  Raises HttpError."""
    if not text.startswith("/") or not text.isprintable():
        raise HttpError(400, "Give the whole path of a folder on the new disk, as in /mnt/disk5.")
    return posixpath.normpath(text)


def _step(text: str, *command: str) -> Document:
    return {"text": text, "command": shlex.join(command)}


def _chunk_server(layout: Layout, host: str, folder: str) -> list[str]:
    """The command of one more chunk server, with a name and a port that are not in use."""
    names = {disk.name for disk in layout.disks}
    name = next(name for number in range(1, len(names) + 2) if (name := f"chunk-{number}") not in names)
    addresses = [*(disk.address for disk in layout.disks), *(member.address for member in layout.members)]
    port = next(port for port in range(7002, 65536) if f"{host}:{port}" not in addresses)
    return [
        *("twistd", "-n", "--pidfile=", "dfs-chunk", "--key-file", "/etc/dfs/cluster.key", "--data", folder),
        *("--node-id", name, "--listen", f"tcp:{port}", "--advertise", f"{host}:{port}"),
        *("--meta", ",".join(member.address for member in layout.members)),
    ]


def disk_steps(layout: Layout, host: str, folder: str) -> list[Document]:
    """The instructions for adding a disk to a machine.  Raises HttpError."""
    if host not in layout.machines:
        raise HttpError(400, "This machine does not belong to the cluster. Reload the page.")
    name = layout.machine_name(host)
    paths = [disk.path for disk in layout.machines[host]]
    if folder in paths:
        raise HttpError(400, f"{folder} is a disk of {name} already. Name the folder of the new disk.")
    if layout.starter is not Starter.SERVE:
        text = f"On {name}, start one more chunk server, with the key file of the others:"
        return [_step(text, *_chunk_server(layout, host, folder))]
    disks = [*dict.fromkeys(filter(None, paths)), folder]
    if layout.platform(host) == POD:
        raise HttpError(400, f"Kubernetes cannot give a pod one more volume. {ADD_DISK[POD]}")
    if layout.platform(host):
        return [
            _step(f"In the compose file, mount the disk at {folder}, and name all disks:", "dfs", "serve", *disks),
            _step("Then start the container anew:", "docker", "compose", "up", "-d"),
        ]
    return [
        _step(f"Mount the disk on {name}, and type this there:", "sudo", "dfs", "disk", "add", folder),
        _step(
            "If dfs is no service there, stop it. Start it with the same flags and all disks:", "dfs", "serve", *disks
        ),
    ]


async def add_disk(call: Call) -> Document:
    """Show the commands that add a disk.  This changes nothing."""
    host = call.text("host")
    folder = _folder(call.text("folder").strip())
    return {"steps": disk_steps((await call.fs.monitor.health()).layout, host, folder)}


async def add_machine(call: Call) -> Document:
    """
    Show the commands that add a machine.  For `dfs serve` it makes an invitation, which the cluster allows only to
    admins.
    """
    folder = _folder(call.text("folder").strip())
    layout = (await call.fs.monitor.health()).layout
    if layout.starter is not Starter.SERVE:
        text = "Copy the cluster's key file to the new machine. Run this there, with its address in place of ADDRESS:"
        return {"steps": [_step(text, *_chunk_server(layout, "ADDRESS", folder))]}
    login = await make_invitation(call.fs.users, call.services.runtime)
    join = ("dfs", "serve", "--join", invitation_line(login), folder)
    revoke = ("dfs", "user", "remove", login.user)
    steps = [
        _step("Install dfs on the new machine, and run this there within an hour. Append its other disks.", *join),
        _step("Or type this there, to run dfs as a service:", "sudo", *join, "--install"),
        _step("The line works once, and gives access to all files. This takes it back:", *revoke),
    ]
    unreachable = "Other machines cannot reach this cluster. Start `dfs serve` with another `--address` first."
    inner = sentence_of(INNER_ADDRESSES) if has_private_network() else ""
    return {"steps": steps, "warning": unreachable if is_loopback_only(login) else inner}
