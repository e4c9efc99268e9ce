"""Reads or writes files through a Python client, compares their bytes, and prints the seconds.

    python library.py read|write|cat SERVER PREFIX FOLDER NAME ...

SERVER is the URL of an S3 server, or the addresses of the metadata servers of dfs.  `read` and `write` take one file at
a time, by boto3 or by the blocking client.  `cat` takes all at once, by fsspec.  The program imports nothing of bench,
because it also runs in another installation of dfs.
"""

import sys
import time
from collections.abc import Callable
from pathlib import Path

import boto3
import fsspec

from dfs.client import blocking


def clients(server: str) -> tuple[Callable[[str], bytes], Callable[[bytes, str], object]]:
    """Return a function that reads a file, and one that writes a file."""
    if not server.startswith("http:"):
        files = blocking.connect(server)
        return files.read, files.upload
    s3 = boto3.client("s3", endpoint_url=server)

    def read(name: str) -> bytes:
        bucket, key = name.split("/", 1)
        return bytes(s3.get_object(Bucket=bucket, Key=key)["Body"].read())

    def write(body: bytes, name: str) -> None:
        bucket, key = name.split("/", 1)
        s3.put_object(Bucket=bucket, Key=key, Body=body)

    return read, write


def cat(server: str, bodies: dict[str, bytes]) -> tuple[float, dict[str, bytes]]:
    is_s3 = server.startswith("http:")
    files = fsspec.filesystem("s3", endpoint_url=server) if is_s3 else fsspec.filesystem("dfs", meta=server)
    began = time.monotonic()
    found = files.cat(list(bodies))
    return time.monotonic() - began, found


def read_each(server: str, bodies: dict[str, bytes]) -> tuple[float, dict[str, bytes]]:
    read, _ = clients(server)
    began = time.monotonic()
    found = {name: read(name) for name in bodies}
    return time.monotonic() - began, found


def write_each(server: str, bodies: dict[str, bytes]) -> tuple[float, dict[str, bytes]]:
    read, write = clients(server)
    began = time.monotonic()
    for name, body in bodies.items():
        write(body, name)
    return time.monotonic() - began, {name: read(name) for name in bodies}


def main() -> None:
    work, server, prefix, folder, *names = sys.argv[1:]
    bodies = {f"{prefix}/{name}": Path(folder, name).read_bytes() for name in names}
    seconds, found = {"read": read_each, "write": write_each, "cat": cat}[work](server, bodies)
    if found != bodies:
        sys.exit("other bytes came back than were stored")
    print(seconds)


if __name__ == "__main__":
    main()
