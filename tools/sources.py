"""The source files of the working tree, and digests that tell whether some of them have changed."""

import hashlib
import subprocess
from collections.abc import Iterable

from trials import ROOT


def source_files() -> list[str]:
    """Return the paths of the files that git tracks or would add.  Raises CalledProcessError outside a repository."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--deduplicate"]
    listing = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout.decode()
    return [name for name in listing.split("\0") if (ROOT / name).is_file()]


def digest_of(names: Iterable[str]) -> str:
    """Return a short digest of the paths and contents of those of these files that exist."""
    digest = hashlib.sha256()
    for name in sorted(set(names)):
        if (ROOT / name).is_file():
            digest.update(name.encode() + hashlib.sha256((ROOT / name).read_bytes()).digest())
    return digest.hexdigest()[:16]
