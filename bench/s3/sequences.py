"""Send the seeded S3 calls of dfs/gateway/test/model.py to `dfs serve` and to MinIO, and compare both with the model.

A sequence ends once a bucket holds something else than the model.  So there is a second round without the calls after
which MinIO's does.  It fails if dfs differs at all, or MinIO in a way that doc/from-minio.md does not explain.
"""

import argparse
import shutil
import sys
from collections import defaultdict
from collections.abc import Collection
from pathlib import Path

from bench.sides.minio import Minio
from bench.sides.serve import Dfs
from bench.sides.side import Side
from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.model import Difference, Sequence

INSTALLED = Path(__file__).parents[2] / ".build" / "minio" / "bin"  # by tools/extras.py
SHOWN = 300  # characters of an answer

OTHER_VERSIONS = (
    "delete no key, versioning enabled",
    "delete no key, versioning suspended",
    "delete a deleted key, versioning enabled",
    "delete a deleted key, versioning suspended",
    "delete an object above a null marker, versioning suspended",
    "erase a null marker, versioning enabled",
)
"""After these calls MinIO holds other versions."""

OTHER_ANSWERS = (
    "delete an object, versioning suspended",
    "erase a marker, versioning enabled",
    "erase a marker, versioning suspended",
    "erase a null marker, versioning suspended",
    "IsTruncated",
    "page of objects",
    "page of uploads",
    "page of versions, change something",
    "page of versions, erase all",
    "page of versions, erase older",
)


def compare(side: Side, seeds: int, steps: int, without: Collection[str]) -> set[str]:
    """Print each kind of difference with its first example.  Returns their subjects."""
    s3 = boto_client(side.url, side.keys)
    calls = 0
    whole = 0
    found: dict[str, list[tuple[int, Difference]]] = defaultdict(list)
    for seed in range(seeds):
        sequence = Sequence(s3, f"seed-{seed}-{len(without)}", seed, without)
        for difference in sequence.play(steps):
            found[difference.subject].append((seed, difference))
        calls = calls + sequence.calls
        whole = whole + (sequence.step == steps)
    counts = f"{calls} calls, {sum(map(len, found.values()))} differences, {whole} of {seeds} sequences to their end"
    print(f"{side.name}, {'second' if without else 'first'} round: {counts}", flush=True)
    for subject, ((seed, first), *others) in sorted(found.items()):
        print(f"  {1 + len(others)} x {subject}; first in step {first.step} of seed {seed}")
        print(f"    model:  {first.wanted!s:.{SHOWN}}\n    server: {first.found!s:.{SHOWN}}")
    return set(found)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=30)
    parser.add_argument("--steps", type=int, default=30)
    parser.add_argument("--minio", default=shutil.which("minio") or shutil.which("minio", path=INSTALLED))
    options = parser.parse_args()
    if not options.minio:
        parser.error("MinIO is not installed: name it with --minio, or run tools/extras.py")
    size = options.seeds, options.steps
    with Dfs((4,)) as ours:
        ours.begin()
        unexplained = compare(ours, *size, ()) | compare(ours, *size, OTHER_VERSIONS)
    with Minio((4,), options.minio) as theirs:
        theirs.begin()
        unexplained |= compare(theirs, *size, ()) - {*OTHER_ANSWERS, *OTHER_VERSIONS, "all versions"}
        unexplained |= compare(theirs, *size, OTHER_VERSIONS) - set(OTHER_ANSWERS)
    print(f"not explained: {'; '.join(sorted(unexplained)) or 'nothing'}")
    return bool(unexplained)


if __name__ == "__main__":
    sys.exit(main())
