"""The checksums that S3 clients send beside MD5, and how those of parts give that of the object."""

import hashlib
from base64 import b64decode, b64encode
from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple

import anycrc

from dfs.gateway.s3.errors import S3Error
from dfs.protocol.values import CHECKSUM, Properties

CRCS = {"CRC32": ("CRC32", 4), "CRC32C": ("CRC32C", 4), "CRC64NVME": ("CRC64-NVME", 8)}
ALGORITHMS = (*CRCS, "SHA1", "SHA256", "SHA512", "MD5")
HEADER = "x-amz-checksum-"
FULL_OBJECT = "FULL_OBJECT"
COMPOSITE = "COMPOSITE"

_model = cache(anycrc.Model)


class Checksum(NamedTuple):
    """An S3 checksum.  ``value`` is base64; a composite one ends in ``-`` and the number of parts."""

    algorithm: str
    value: str

    def __str__(self) -> str:
        return f"{self.algorithm}:{self.value}"

    @property
    def kind(self) -> str:
        return COMPOSITE if "-" in self.value else FULL_OBJECT


def stored(properties: Properties | None) -> Checksum | None:
    algorithm, _, value = (properties.get(CHECKSUM) if properties else "").partition(":")
    return Checksum(algorithm, value) if algorithm in ALGORITHMS else None


def as_headers(checksum: Checksum | None) -> dict[str, str]:
    return {HEADER + checksum.algorithm.lower(): checksum.value, f"{HEADER}type": checksum.kind} if checksum else {}


def as_elements(checksum: Checksum | None) -> dict[str, str]:
    return {f"Checksum{checksum.algorithm}": checksum.value, "ChecksumType": checksum.kind} if checksum else {}


def known(algorithm: str) -> str:
    """Validate the name of a checksum algorithm, which may be "", and return it in upper case.  Raises S3Error."""
    if algorithm and algorithm.upper() not in ALGORITHMS:
        raise S3Error("InvalidRequest", f"the checksum {algorithm} is not supported: use {', '.join(ALGORITHMS)}")
    return algorithm.upper()


def claimed(headers: dict[str, str]) -> Checksum | None:
    """The checksum that headers or trailers state, or None.  Raises S3Error."""
    names = {name.removeprefix(HEADER) for name in headers if name.startswith(HEADER)}
    found = [Checksum(known(name), headers[HEADER + name]) for name in names - {"", "type", "mode", "algorithm"}]
    if len(found) > 1:
        raise S3Error("InvalidRequest", "send only one x-amz-checksum- header")
    return found[0] if found else None


class Crc:
    """A CRC with the methods of hashlib."""

    def __init__(self, algorithm: str) -> None:
        name, self._width = CRCS[algorithm]
        self._model = _model(name)
        self._value = 0

    def update(self, data: bytes) -> None:
        self._value = self._model.calc(data, self._value)

    def extend(self, digest: bytes, length: int) -> None:
        """Update the CRC as if ``length`` bytes with the CRC ``digest`` had followed."""
        self._value = self._model.combine(self._value, int.from_bytes(digest), length)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._width)


def new(algorithm: str) -> Any:
    return Crc(algorithm) if algorithm in CRCS else hashlib.new(algorithm, usedforsecurity=False)


def encoded(state: Any) -> str:
    return b64encode(state.digest()).decode()


def combine(algorithm: str, kind: str, parts: Sequence[tuple[Checksum | None, int]]) -> Checksum | None:
    """
    An object's checksum, from the checksums and lengths of its parts.  None if a part lacks one, as a copied part does.
    """
    state = new(algorithm)
    for checksum, length in parts:
        if checksum is None or checksum.algorithm != algorithm:
            return None
        if kind == FULL_OBJECT:
            state.extend(b64decode(checksum.value), length)
        else:
            state.update(b64decode(checksum.value))
    return Checksum(algorithm, encoded(state) + ("" if kind == FULL_OBJECT else f"-{len(parts)}"))
