"""Ordinary work with real S3 clients, a script for each.

A script runs in a folder that has a ``tree`` of files, and makes its own $BUCKET.  Every client is told endpoint,
region and keys, and has an empty home, so that none looks anywhere else.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

lazy import boto3
lazy from botocore.config import Config

from dfs.gateway.test.clients.installed import NPM, node_modules, programs

REGION = "us-east-1"
SCRIPTS = {path.stem.removeprefix("with_"): path for path in sorted(Path(__file__).parent.glob("with_*"))}
INTERPRETERS = {".sh": ["bash", "-euxo", "pipefail"], ".py": [sys.executable], ".cjs": ["node"]}
TREE = {"empty": 0, "a b+c=d&é.txt": 100, "deep/er/100%.bin": 70_000, "large": 17 << 20}


def boto_client(url: str, keys: tuple[str, ...], signature: str | None = "s3v4", service: str = "s3") -> Any:
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    signature = signature if service == "s3" else None
    config = Config(signature_version=signature, retries={"total_max_attempts": 1}, proxies={})
    secrets = dict(zip(("aws_access_key_id", "aws_secret_access_key", "aws_session_token"), keys, strict=False))
    return boto3.client(service, REGION, endpoint_url=url, config=config, **secrets)


def client_environment(url: str, keys: tuple[str, str], home: str, certificate: str) -> dict[str, str]:
    return {
        "PATH": os.environ["PATH"],
        "HOME": home,
        "LC_ALL": "C.UTF-8",
        "AWS_ENDPOINT_URL": url,
        "AWS_ACCESS_KEY_ID": keys[0],
        "AWS_SECRET_ACCESS_KEY": keys[1],
        "AWS_REGION": REGION,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_MAX_ATTEMPTS": "1",
        "SSL_CERT_FILE": certificate,
        "REQUESTS_CA_BUNDLE": certificate,
        "NODE_EXTRA_CA_CERTS": certificate,
        "RCLONE_CONFIG_DFS_TYPE": "s3",
        "RCLONE_CONFIG_DFS_PROVIDER": "Other",
        "RCLONE_CONFIG_DFS_ENDPOINT": url,
        "RCLONE_CONFIG_DFS_REGION": REGION,
        "RCLONE_CONFIG_DFS_ACCESS_KEY_ID": keys[0],
        "RCLONE_CONFIG_DFS_SECRET_ACCESS_KEY": keys[1],
    }


def run_script(name: str, environment: dict[str, str]) -> None:
    """Raises AssertionError with the end of its output if it fails, SkipTest if the client is missing."""
    script = SCRIPTS[name]
    command = [*INTERPRETERS[script.suffix], str(script)]
    environment = {
        **environment,
        "PATH": f"{programs(name)}:{environment['PATH']}",
        "PYTHON": sys.executable,
        "BUCKET": f"{name}-{os.urandom(4).hex()}",
    }
    if name in NPM:
        environment["NODE_PATH"] = str(node_modules(name))
    with tempfile.TemporaryDirectory() as folder:
        for path, size in TREE.items():
            Path(folder, "tree", path).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, "tree", path).write_bytes(os.urandom(size))
        done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=300)
    assert not done.returncode, f"{name}, {environment['AWS_ENDPOINT_URL']}\n{done.stdout[-500:]}{done.stderr[-2000:]}"
