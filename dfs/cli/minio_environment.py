"""Reads the environment variables of a MinIO container, so that a compose file needs only another image.

:func:`read_variables` is the only function that takes them from the environment.  All others are given its result.
"""

import re
import socket
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from dfs.cli.errors import UsageError
from dfs.cli.output import printable
from dfs.client.admin.notify import check_target
from dfs.client.errors import BadRequest
from dfs.client.names import BUCKET_NAMES, is_bucket_name
from dfs.codec.text import UNREADABLE, NotText, pasted, text_of
from dfs.protocol.messages import NotifyTarget, Right

USER = "MINIO_ROOT_USER"
PASSWORD = "MINIO_ROOT_PASSWORD"
BUCKETS = "MINIO_DEFAULT_BUCKETS"
OLDER_USER = "MINIO_ACCESS_KEY"
OLDER_PASSWORD = "MINIO_SECRET_KEY"
ADDRESS_FLAGS = {
    "MINIO_ADDRESS": "gateway",
    "MINIO_CONSOLE_ADDRESS": "console",
    "MINIO_API_PORT_NUMBER": "gateway",  # these two are Bitnami's
    "MINIO_CONSOLE_PORT_NUMBER": "console",
}
FLAGS = {"MINIO_DOMAIN": "domain", "MINIO_SERVER_URL": "external_url", "MINIO_PROMETHEUS_AUTH_TYPE": "minio_metrics"}
"""Variables that stand for flags of `dfs serve`.  Those of ADDRESS_FLAGS do so only in a container: on a machine, the
MinIO that has these ports may still run."""
ORIGINS = "MINIO_API_CORS_ALLOW_ORIGIN"
WEBHOOK = "MINIO_NOTIFY_WEBHOOK_"
VOLUMES = "MINIO_VOLUMES"
ENV_FILE = "MINIO_CONFIG_ENV_FILE"
ON = ("on", "true", "1", "t", "enabled")
OFF = ("off", "false", "0", "f", "disabled", "")
SECRETS = "/run/secrets"
MAX_FILE = 4096  # bytes of a file with a key
MAX_ENV_FILE = 64 << 10
_ASSIGNMENT = re.compile(r"(?:export\s+)?([\w.-]+)(?:=|\s+=\s*)([^\0]*)")  # after a bare =, spaces are in the value
POLICIES: dict[str, int] = {
    "none": 0,
    "private": 0,
    "download": Right.READ | Right.LIST,
    "upload": Right.WRITE | Right.DELETE,
    "public": Right.READ | Right.LIST | Right.WRITE | Right.DELETE,
}
"""What anyone may do after `mc anonymous set`."""


def read_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """MinIO's variables, without the spaces around their values.  Blocks; raises UsageError.

    As at MinIO, those in the file ENV_FILE win over the environment, and that file need not exist.  ENV_FILE is in the
    result only if it does not.  The passwords keep their spaces, because earlier releases have stored them so."""
    variables = {name: value for name, value in environment.items() if name.startswith("MINIO_")}
    path = variables.get(ENV_FILE, "").strip()
    if path and (in_file := _read_env_file(path)) is not None:
        for name in in_file:
            variables.pop(f"{name}_FILE", None)  # or that would win
        variables |= in_file
        del variables[ENV_FILE]
    return {name: value if name in (PASSWORD, OLDER_PASSWORD) else pasted(value) for name, value in variables.items()}


def _read_env_file(path: str) -> dict[str, str] | None:
    """The lines ``[export] NAME=VALUE`` of a file, or None if there is no such file."""
    try:
        with open(path, "rb") as file:
            content = file.read(MAX_ENV_FILE + 1)
        if len(content) > MAX_ENV_FILE:
            raise UsageError(f"{ENV_FILE} names a file of more than {MAX_ENV_FILE >> 10} KiB", "check its path")
        text = text_of(content, has_notes=True)
    except FileNotFoundError:
        return None
    except NotText as error:
        raise UsageError(f"cannot read {ENV_FILE}: {error}", "") from None
    except OSError as error:
        raise UsageError(f"cannot read {ENV_FILE}: {error.strerror}", "name a file that this user may read") from None

    variables = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        if UNREADABLE in line:
            raise UsageError(f"line {number} of {ENV_FILE} is not UTF-8", "save the file as UTF-8")
        if not (found := _ASSIGNMENT.fullmatch(line)):  # the line may hold a secret
            raise UsageError(f"line {number} of {ENV_FILE} cannot be understood", "write it as NAME=VALUE")
        name, value = found.groups()
        is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
        variables[name] = value[1:-1] if is_quoted else value
    return variables


def _open_secret(name: str) -> BinaryIO:
    """Open the Docker secret of this name, or else the file.  A secret that cannot be reached is no missing one."""
    try:
        return Path(SECRETS, name).open("rb")
    except FileNotFoundError, NotADirectoryError:
        return open(name, "rb")


def read_key(variables: Mapping[str, str], name: str) -> tuple[str, str]:
    """Return the value of the variable ``name`` (USER or PASSWORD) or of its _FILE variant, and which of the two gave
    it.  Blocks; raises UsageError.

    A file wins, and may be named as a Docker secret.  MinIO's image names files that need not exist.
    """
    plain = variables.get(name, "")
    variable = f"{name}_FILE"
    if not (given := variables.get(variable)):
        return plain, name
    try:
        with _open_secret(given) as file:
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


def listen_address(address: str) -> str:
    """Convert MinIO's ``[HOST]:PORT`` for a flag of `dfs serve`, which takes an IP address but no host name.
    Blocks."""
    host, _, port = address.strip("\"'").rpartition(":")
    if host in ("", "0.0.0.0", "[::]"):
        return port
    if host == "localhost":
        host = "127.0.0.1"
    elif not host.startswith("["):
        with suppress(OSError, UnicodeError):  # the flag refuses it
            host = socket.gethostbyname(host)
    return f"{host}:{port}"


def default_buckets(text: str) -> dict[str, int]:
    """Parse Bitnami's ``NAME[:POLICY],...`` into the public rights of each bucket.  Raises UsageError."""
    buckets: dict[str, int] = {}
    for word in re.findall(r"[^\s,;]+", text):
        name, _, policy = word.partition(":")
        if not is_bucket_name(name):
            raise UsageError(f"{BUCKETS}: {name!r} cannot be a bucket", BUCKET_NAMES)
        if policy and policy not in POLICIES:
            raise UsageError(f"{BUCKETS}: {policy!r} is not a policy", f"use one of {', '.join(POLICIES)}")
        buckets.setdefault(name, POLICIES[policy or "none"])
    return buckets


def webhooks(variables: Mapping[str, str]) -> tuple[list[NotifyTarget], list[str]]:
    """The targets of bucket notifications that are enabled, and the variables that give them.  Raises UsageError."""
    targets = []
    used = []
    for variable in sorted(variables):
        found = re.fullmatch(f"{WEBHOOK}ENABLE(_.+)?", variable)
        if found and variables[variable].lower() not in (*ON, *OFF):
            raise UsageError(f"{printable(variable)} is neither on nor off", "set it to one of the two")
        if found and variables[variable].lower() in ON:
            ending = found[1] or ""
            address = f"{WEBHOOK}ENDPOINT{ending}"
            token = f"{WEBHOOK}AUTH_TOKEN{ending}"
            secret = variables.get(token, "").encode(errors="surrogatepass")
            targets.append(NotifyTarget(variables.get(address, ""), name=ending[1:] or "_", token=secret))
            try:
                check_target(targets[-1])
            except BadRequest:  # its message would show the URL, which may hold a password
                hint = "give an http:// or https:// URL, a token in ASCII, and a name of letters, digits, _ and -"
                raise UsageError(f"{variable} is on, but {address} or {token} cannot be used", hint) from None
            used += [name for name in (variable, address, token) if name in variables]
    return targets, used


def notes(variables: Mapping[str, str], used: Collection[str]) -> list[str]:
    """Return messages that list which of MinIO's variables are used and which are not.  They show no values, since many
    are secrets.
    """
    names = sorted(name for name, value in variables.items() if value)
    groups = {"used": [n for n in names if n in used], "not used": [n for n in names if n not in used]}
    return [f"variables of MinIO that are {how}: {printable(', '.join(own))}" for how, own in groups.items() if own]
