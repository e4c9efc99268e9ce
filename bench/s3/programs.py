"""Uploads by the programs that people use, each at its defaults."""

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from random import Random

from attrs import frozen

from bench.rounds import warm
from bench.sides.side import Side
from dfs.gateway.test.clients import client_environment
from dfs.test.harness import require

MIB = 1 << 20


@frozen
class Upload:
    """How one program uploads.  The commands may name the ``{bucket}``, the server's ``{url}`` and the folders of
    :class:`Files`.

    :ivar unit: the bytes that count as one in the rate, or 0 if files are counted.
    :ivar first: a command that runs before, and is not timed.
    """

    label: str
    command: str
    folders: tuple[str, ...]
    unit: int = 0
    first: str = ""


RESTIC = "restic --quiet --no-cache --repo s3:{url}/{bucket}"
UPLOADS = {
    "rclone": Upload("rclone copy, small files", "rclone copy {small} s3:{bucket}", ("small",)),
    "mc": Upload("mc mirror, small files", "mc mirror --quiet {small} s3/{bucket}", ("small",)),
    "restic": Upload(
        "restic backup, MiB", RESTIC + " backup {small} {photos}", ("small", "photos"), MIB, RESTIC + " init"
    ),
    "s5cmd": Upload("s5cmd cp, MiB", "s5cmd --endpoint-url {url} cp {large}/0/0 s3://{bucket}/file", ("large",), MIB),
}
"""By the name of the program."""


@frozen
class Files:
    """Folders of random bytes below ``root``.  Each is made at its first use."""

    root: Path

    def folder(self, name: str, scale: float) -> Path:
        """Return a folder of test files.  ``small`` has 2,000 of 512 bytes to 128 KiB, ``scans`` 400 of 70 to 512
        KiB, ``photos`` 100 of 1 to 5 MiB, and ``large`` one of 512 MiB.
        """
        if not (folder := self.root / f"{name}-{scale}").exists():
            draw = Random(1)
            sizes = {
                "small": [int(2 ** draw.uniform(9, 17)) for _ in range(int(2000 * scale) or 1)],
                "photos": [draw.randrange(MIB, 5 * MIB) for _ in range(int(100 * scale) or 1)],
                "scans": [int(2 ** draw.uniform(16.1, 19)) for _ in range(int(400 * scale) or 1)],
                "large": [int(512 * MIB * scale)],
            }
            for number, size in enumerate(sizes[name]):
                (inner := folder / str(number // 100)).mkdir(parents=True, exist_ok=True)
                (inner / str(number)).write_bytes(os.urandom(size))
        return folder


def alias(name: str, side: Side) -> dict[str, str]:
    """Return the variables by which rclone and mc know a system under this name."""
    remote = {"TYPE": "s3", "PROVIDER": "Minio", "ENDPOINT": side.url}
    remote |= {"ACCESS_KEY_ID": side.keys[0], "SECRET_ACCESS_KEY": side.keys[1]}
    variables = {f"RCLONE_CONFIG_{name.upper()}_{setting}": value for setting, value in remote.items()}
    return variables | {f"MC_HOST_{name}": side.url.replace("//", f"//{':'.join(side.keys)}@")}


def environment_of(side: Side) -> dict[str, str]:
    """Return the environment of a system's clients.  rclone and mc know the system as ``s3``."""
    variables = client_environment(side.url, side.keys, side.cluster.folder, "")
    del variables["REQUESTS_CA_BUNDLE"]  # boto3 refuses an empty one
    return variables | alias("s3", side) | {"MC_UPDATE": "off", "RESTIC_PASSWORD": "bench"}


def run_client(side: Side, words: Sequence[str], **variables: str) -> str:
    """Run a program that must succeed, and return its output."""
    environment = environment_of(side) | variables
    done = subprocess.run(
        words, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=3600
    )
    require(done.returncode == 0, f"{' '.join(words)}: {done.stdout[-500:]}{done.stderr[-2000:]}")
    return done.stdout


def prepare(side: Side, upload: Upload, bucket: str, files: Files, scale: float) -> tuple[int, Callable[[], float]]:
    """Make the bucket and the files.  Returns how many units there are, and a function that uploads them and returns
    the units a second."""
    folders = {name: files.folder(name, scale) for name in upload.folders}
    sizes = [path.stat().st_size for folder in folders.values() for path in folder.glob("*/*")]
    count = max(1, round(sum(sizes) / upload.unit)) if upload.unit else len(sizes)

    def run(command: str) -> float:
        words = [word.format(bucket=bucket, url=side.url, **folders) for word in command.split()]
        began = time.monotonic()
        run_client(side, words)
        return count / (time.monotonic() - began)

    side.wait_for("PUT", bucket)
    if upload.first:
        run(upload.first)
    warm(3 * sum(sizes))
    return count, partial(run, upload.command)
