"""One timed transfer, on a host of the laboratory.  Prints a line when it begins, then its seconds as JSON.

    upload PATH NAME | download NAME PATH     by a new client; connecting is timed, Python's start is not
    listen ADDRESS | send ADDRESS PATH        by a plain socket
"""

from __future__ import annotations

import json
import socket
import sys
import time

from dfs.client import blocking

PORT = 7200


def listen(address: str) -> None:
    with socket.create_server((address, PORT)) as server:
        print(flush=True)
        with server.accept()[0] as connection:
            buffer = bytearray(1 << 20)
            while connection.recv_into(buffer):
                pass


def send(address: str, path: str) -> float:
    with socket.create_connection((address, PORT)) as connection, open(path, "rb") as file:
        connection.sendfile(file)
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)
        return time.monotonic()


def upload(path: str, name: str) -> float:
    with blocking.connect() as fs:
        fs.upload(path, name)
        return time.monotonic()


def download(name: str, path: str) -> float:
    with blocking.connect() as fs:
        fs.download(name, path)
        return time.monotonic()


def main(verb: str, *arguments: str) -> None:
    if verb == "listen":
        listen(*arguments)
        return
    print(flush=True)
    began = time.monotonic()
    ended = {"send": send, "upload": upload, "download": download}[verb](*arguments)
    print(json.dumps(ended - began))


if __name__ == "__main__":
    main(*sys.argv[1:])
