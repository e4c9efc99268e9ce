"""The variables of a MinIO container, so that a compose file needs only another image."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from pathlib import Path

from dfs.cli.errors import UsageError
from dfs.cli.output import printable
from dfs.client.admin.notify import check_target
from dfs.client.errors import BadRequest
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.protocol.messages import NotifyTarget, Right
from dfs.runtime.settings import text_of

USER, PASSWORD, BUCKETS = "MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD", "MINIO_DEFAULT_BUCKETS"
OLDER_USER, OLDER_PASSWORD = "MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"
DOORS = {
    "MINIO_ADDRESS": "gateway",
    "MINIO_CONSOLE_ADDRESS": "console",
    "MINIO_API_PORT_NUMBER": "gateway",  # these two are Bitnami's
    "MINIO_CONSOLE_PORT_NUMBER": "console",
}
FLAGS = {"MINIO_DOMAIN": "domain", "MINIO_SERVER_URL": "external_url", "MINIO_PROMETHEUS_AUTH_TYPE": "minio_metrics"}
"""Variables that stand for flags of `dfs serve`.  Those of DOORS do so only in a container: on a machine, the MinIO
that has these ports may still run."""
ORIGINS = "MINIO_API_CORS_ALLOW_ORIGIN"
WEBHOOK = "MINIO_NOTIFY_WEBHOOK_"
ON = ("on", "true", "1", "t", "enabled")
SECRETS = "/run/secrets"
MAX_FILE = 4096
POLICIES: dict[str, int] = {
    "none": 0,
    "private": 0,
    "download": Right.READ | Right.LIST,
    "upload": Right.WRITE | Right.DELETE,
    "public": Right.READ | Right.LIST | Right.WRITE | Right.DELETE,
}
"""What anyone may do after `mc anonymous set`."""


def read_key(environment: Mapping[str, str], name: str) -> tuple[str, str]:
    """The value of USER or PASSWORD, and the variable that gave it.  Blocks; raises UsageError.

    A file wins, and may be named as a Docker secret.  MinIO's image names files that need not exist."""
    plain, variable = environment.get(name, ""), f"{name}_FILE"
    if not (given := environment.get(variable)):
        return plain, name
    try:
        with (secret if (secret := Path(SECRETS, given)).exists() else Path(given)).open("rb") as file:
            text = text_of(file.read(MAX_FILE)).strip()
    except OSError as error:
        if plain and isinstance(error, FileNotFoundError):
            return plain, name
        raise UsageError(f"cannot read {variable}: {error.strerror}", "name a file that this user may read") from None
    except UnicodeError:
        raise UsageError(f"{variable} does not name a text", "save the file as UTF-8") from None
    if not text:
        raise UsageError(f"{variable} names an empty file", "write the key into it")
    return text, variable


def default_buckets(text: str) -> dict[str, int]:
    """Of Bitnami's ``NAME[:POLICY],...``: what anyone may do in each.  Raises UsageError."""
    buckets: dict[str, int] = {}
    for word in re.findall(r"[^\s,;]+", text):
        name, _, policy = word.partition(":")
        if not is_bucket_name(name):
            raise UsageError(f"{BUCKETS}: {name!r} cannot be a bucket", BUCKET_NAMES)
        if policy and policy not in POLICIES:
            raise UsageError(f"{BUCKETS}: {policy!r} is not a policy", f"use one of {', '.join(POLICIES)}")
        buckets.setdefault(name, POLICIES[policy or "none"])
    return buckets


def webhooks(environment: Mapping[str, str]) -> tuple[list[NotifyTarget], list[str]]:
    """The targets of bucket notifications that are enabled, and the variables that give them.  Raises UsageError."""
    targets, used = [], []
    for variable in sorted(environment):
        found = re.fullmatch(f"{WEBHOOK}ENABLE(_.+)?", variable)
        if found and environment[variable].lower() in ON:
            ending = found[1] or ""
            address, token = f"{WEBHOOK}ENDPOINT{ending}", f"{WEBHOOK}AUTH_TOKEN{ending}"
            secret = environment.get(token, "").strip().encode(errors="surrogatepass")
            targets.append(NotifyTarget(environment.get(address, "").strip(), name=ending[1:] or "_", token=secret))
            try:
                check_target(targets[-1])
            except BadRequest:  # its sentence would show the URL, which may hold a password
                hint = "give an http:// or https:// URL, a token in ASCII, and a name of letters, digits, _ and -"
                raise UsageError(f"{variable} is on, but {address} or {token} cannot be used", hint) from None
            used += [name for name in (variable, address, token) if name in environment]
    return targets, used


def notes(environment: Mapping[str, str], used: Collection[str]) -> list[str]:
    """Sentences that name MinIO's variables.  They have no value, since many are secrets."""
    names = sorted(name for name, value in environment.items() if name.startswith("MINIO_") and value)
    groups = {"used": [n for n in names if n in used], "not used": [n for n in names if n not in used]}
    return [f"variables of MinIO that are {how}: {printable(', '.join(own))}" for how, own in groups.items() if own]
