"""Jobs on large objects, and the care of a restic repository."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from random import Random
from statistics import mean
from tempfile import TemporaryDirectory

from bench.jobs.trial import Trial, gets, names_in, read
from bench.s3.link import limited_link
from bench.s3.load import Request, rate, rate_in_parts
from bench.s3.programs import RESTIC
from bench.s3.streams import PART_MIB
from bench.sides.side import Side
from dfs.test.harness import pause, require

KIB = 1 << 10
MIB = 1 << 20
GIGABIT = 1000
VIDEO = "video/film"
VIDEO_SIZE = 256 * MIB
TABLES = 4
ROW_GROUPS = 12
ROW_GROUP_SIZE = 4 * MIB
TABLE_SIZE = ROW_GROUPS * ROW_GROUP_SIZE
COLUMN = 1_234_567, 300_000  # its offset in a row group, and its length
FOOTER_SIZE = 64 * KIB
JUMPS = 6
JUMP_SPAN = 40 * MIB  # each jump goes to another part of this length
WATCHING = 0.5  # seconds after a request that is given up, in which the server stops reading
SMALL_GETS = 40
GET_PAUSE = 0.05


@cache
def noise() -> memoryview:
    """Return the bytes of the video.  They repeat, but not at a power of two, so a wrong offset shows."""
    return memoryview(os.urandom(MIB + 7) * (VIDEO_SIZE // MIB))[:VIDEO_SIZE]


def video(trial: Trial) -> memoryview:
    """Return the bytes that are stored as VIDEO."""
    trial.fill("video", lambda: rate(trial.side, "PUT", {VIDEO: noise()}, 1))
    return noise()


def tables(trial: Trial) -> dict[str, memoryview]:
    """Return objects that are stored in parts, by name."""
    bodies = {f"tables/{number}": noise()[number:][:TABLE_SIZE] for number in range(TABLES)}
    trial.fill("tables", lambda: rate_in_parts(trial.side, bodies, PART_MIB * MIB, 4))
    return bodies


def few(trial: Trial) -> list[Request]:
    """Return a GET for each of 200 stored small files."""
    folder = trial.stored("few", "small", 0.1)
    return gets(trial.side, "few", folder, names_in(folder))


def part(side: Side, name: str, body: memoryview, offset: int, length: int, is_open: bool = False) -> Request:
    """Return a GET of a range.  An open range goes to the end, and is given up after ``length`` bytes."""
    last = "" if is_open else offset + length - 1
    return Request(side.links("GET", [name])[0], body[offset:][:length], f"Range: bytes={offset}-{last}\r\n")


def mean_seconds(side: Side, requests: list[Request], between: float) -> float:
    """Send each GET on a connection of its own, with pauses between them."""
    times = []
    for request in requests:
        times.append(read(side, [request]))
        pause(between)
    return mean(times)


def parquet(trial: Trial) -> None:
    """Read the footer of each table, and one column in each of its row groups."""
    offset, length = COLUMN
    ranges = [(TABLE_SIZE - FOOTER_SIZE, FOOTER_SIZE)]
    ranges += [(group * ROW_GROUP_SIZE + offset, length) for group in range(ROW_GROUPS)]
    requests = [part(trial.side, name, body, *each) for name, body in tables(trial).items() for each in ranges]
    trial.side.restart_cold()
    with trial.timed():
        read(trial.side, requests)


def seek(trial: Trial) -> None:
    """A player asks for all bytes from some place on, and shows a picture after 1 MiB."""
    draw = Random(2)
    offsets = [draw.randrange(number * JUMP_SPAN, (number + 1) * JUMP_SPAN) for number in range(JUMPS)]
    requests = [part(trial.side, VIDEO, video(trial), offset, MIB, is_open=True) for offset in reversed(offsets)]
    trial.side.restart_cold()
    with limited_link({trial.side.port}, GIGABIT), trial.timed():
        seconds = mean_seconds(trial.side, requests, WATCHING)
    trial.cost.seconds = seconds


def first_byte(trial: Trial) -> None:
    bodies = {VIDEO: video(trial)} | tables(trial)
    requests = [part(trial.side, name, body, 0, 64 * KIB, is_open=True) for name, body in bodies.items()]
    first = few(trial)[:1]
    trial.side.restart_cold()
    read(trial.side, first)
    with trial.timed():
        seconds = mean_seconds(trial.side, requests, WATCHING)
    trial.cost.seconds = seconds


def photos(trial: Trial) -> None:
    folder = trial.stored("photos", "photos", 0.3)
    requests = gets(trial.side, "photos", folder, names_in(folder))
    trial.side.restart_cold()
    with trial.timed():
        read(trial.side, requests)


def beside_upload(trial: Trial) -> None:
    """Read small files while a gigabit link brings large objects."""
    side = trial.side
    requests = Random(2).sample(few(trial), SMALL_GETS)
    large = {trial.empty_bucket("beside"): noise()}
    done = threading.Event()

    def upload() -> None:
        while not done.is_set():
            rate(side, "PUT", large, 1)

    side.restart_cold()
    with limited_link({side.port}, GIGABIT), ThreadPoolExecutor(1) as pool:
        uploading = pool.submit(upload)
        try:
            pause(1)
            with trial.timed():
                seconds = mean_seconds(side, requests, GET_PAUSE)
        finally:
            done.set()
        uploading.result()
    trial.cost.seconds = seconds
    with side.quick_disks():
        side.settle()


def dfs_get_large(trial: Trial) -> None:
    body = video(trial)
    with TemporaryDirectory() as back:
        trial.run_cold(f"mc cp --quiet s3/{VIDEO} {back}/film", f"get {VIDEO} {back}/film")
        copy = Path(back, "film").read_bytes()
    require(len(copy) == len(body) and copy.startswith(body), f"{trial.side.name} sent other bytes than were stored")


def dfs_put_large(trial: Trial) -> None:
    (file,) = trial.files.folder("large", 0.5).glob("*/*")
    name = trial.empty_bucket("films")
    trial.run_cold(f"mc cp --quiet {file} s3/{name}", f"put {file} {name}")
    with trial.side.quick_disks():
        trial.side.settle()


def repository(trial: Trial, bucket: str) -> tuple[str, str]:
    """Return the command of restic for a repository with one backup, and the command of that backup."""
    restic = RESTIC.format(url=trial.side.url, bucket=bucket)
    folders = trial.files.folder("small", trial.scale / 2), trial.files.folder("photos", 0.6 * trial.scale)
    backup = f"{restic} backup {folders[0]} {folders[1]}"
    trial.fill(bucket, lambda: [trial.run(command) for command in (f"{restic} init", backup)])
    return restic, backup


def restic_check(trial: Trial) -> None:
    restic, _ = repository(trial, "restic")
    trial.run_cold(f"{restic} check --read-data")


def restic_prune(trial: Trial) -> None:
    """Half of the photos are forgotten, so that packs are written anew."""
    restic, backup = repository(trial, f"pruned-{trial.turn}")
    with trial.side.quick_disks():
        trial.run(f"{backup} --exclude {trial.files.root}/photos-*/*/*[02468]")
    trial.run_cold(f"{restic} forget --keep-last 1 --prune")
