"""The gateway's peak memory under many stalled downloads, stalled uploads and parallel uploads.

python -m bench.s3.memory [--stalled 300] [--parallel 128] [--https]
"""

from __future__ import annotations

import argparse
import os
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from urllib.parse import urlsplit

from bench.local import peak_bytes, process_cpu
from bench.s3.setup import served
from dfs.gateway.test.clients import boto_client

BUCKET = "bench"
MIB = 1 << 20


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stalled", type=int, default=300, help="downloads, and as many uploads")
    parser.add_argument("--parallel", type=int, default=128, help="uploads of 8 MiB")
    parser.add_argument("--https", action="store_true")
    options = parser.parse_args()
    content = os.urandom(64 * MIB)
    with served() as gateway, ExitStack() as sockets:
        s3 = boto_client(gateway.http, gateway.keys)
        signer = boto_client(gateway.https, gateway.keys) if options.https else s3
        tls = ssl.create_default_context(cafile=gateway.certificate)

        def begin(method: str, key: str, length: int = 0) -> socket.socket:
            link = urlsplit(signer.generate_presigned_url(f"{method.lower()}_object", {"Bucket": BUCKET, "Key": key}))
            connection = socket.create_connection(("127.0.0.1", link.port), timeout=300)
            if options.https:
                connection = tls.wrap_socket(connection, server_hostname="127.0.0.1")
            head = f"{method} {link.path}?{link.query} HTTP/1.1\r\nHost: {link.netloc}\r\nContent-Length: {length}\r\n"
            sockets.enter_context(connection).sendall(f"{head}\r\n".encode())
            return connection

        def upload(number: int) -> bool:
            connection = begin("PUT", f"part-{number}", 8 * MIB)
            with suppress(OSError):  # the gateway may refuse it before it has read all
                connection.sendall(memoryview(content)[: 8 * MIB])
                return b" 200 " in connection.recv(100)
            return False

        def download() -> str:
            before = process_cpu(gateway.pid)
            assert s3.get_object(Bucket=BUCKET, Key="large")["Body"].read() == content
            return f"a download of 64 MiB takes {process_cpu(gateway.pid) - before:.2f} CPU seconds"

        def report(what: str) -> None:
            print(f"peak {peak_bytes(gateway.pid) / MIB:4.0f} MiB: {what}", flush=True)

        s3.create_bucket(Bucket=BUCKET)
        report("idle")
        s3.put_object(Bucket=BUCKET, Key="large", Body=content)
        report(download())
        for _ in range(options.stalled):
            begin("GET", "large").recv(1)
        report(f"{options.stalled} stalled downloads; {download()}")
        with ThreadPoolExecutor(options.parallel) as pool:
            stored = sum(pool.map(upload, range(options.parallel)))
        report(f"and {options.parallel} parallel uploads, of which {stored} were stored and the rest refused")
        for number in range(options.stalled):
            connection = begin("PUT", f"stalled-{number}", 64 * MIB)
            connection.settimeout(0.05)
            with suppress(OSError):
                connection.sendall(memoryview(content)[: 4 * MIB - 1])
        download()  # meanwhile the gateway reads what they sent
        report(f"and {options.stalled} stalled uploads")


if __name__ == "__main__":
    main()
