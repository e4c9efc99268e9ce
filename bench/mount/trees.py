"""The local files that the jobs of bench.mount.jobs take."""

import shutil
import subprocess
import zipfile
from functools import cached_property
from pathlib import Path
from random import Random

from dfs.test.harness import require

WRITTEN = 200
STORED = 2000
NAMES = 20_000
IN_FOLDER = 10
IN_PART = 200
GIT = ("git", "-c", "user.name=bench", "-c", "user.email=bench@example.org", "-c", "safe.directory=*")


def run(*words: str | Path) -> str:
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(words, capture_output=True, text=True, check=False, timeout=3600)
    require(done.returncode == 0, f"{words}: {done.stderr}")
    return done.stdout


def files_of(tree: Path) -> list[Path]:
    return sorted(path.relative_to(tree) for path in tree.glob("part*/*/*.py"))


class Trees:
    """Makes each input when it is first needed.  A tree has Python files of about 4 KiB, and of 64 KiB at most."""

    def __init__(self, folder: Path, scale: float) -> None:
        self._folder = folder
        self._scale = scale

    def _scaled(self, count: int) -> int:
        return max(1, round(count * self._scale))

    def _tree(self, name: str, count: int) -> Path:
        random = Random(count)
        for number in range(count):
            folder = self._folder / name / f"part{number // IN_PART}" / f"folder{number // IN_FOLDER:03}"
            folder.mkdir(parents=True, exist_ok=True)
            lines = min(1000, int(random.lognormvariate(4.1, 1)) + 1)
            text = "".join(f"# {random.randbytes(30).hex()}\n" for _ in range(lines))
            (folder / f"file{number}.py").write_text(text)
        return self._folder / name

    @cached_property
    def written(self) -> Path:
        """The tree that jobs write."""
        return self._tree("written", self._scaled(WRITTEN))

    @cached_property
    def quarter(self) -> Path:
        """A tree of a quarter of that size."""
        return self._tree("quarter", self._scaled(WRITTEN // 4))

    @cached_property
    def stored(self) -> Path:
        """The tree that jobs read."""
        return self._tree("stored", self._scaled(STORED))

    @cached_property
    def names(self) -> Path:
        """One folder of empty files."""
        (folder := self._folder / "names").mkdir()
        for number in range(self._scaled(NAMES)):
            (folder / f"IMG_{number:05}.jpg").touch()
        return folder

    @cached_property
    def archive(self) -> Path:
        """A tar file of :attr:`written`."""
        run("tar", "-C", self.written, "-cf", archive := self._folder / "tree.tar", ".")
        return archive

    @cached_property
    def repository(self) -> Path:
        """A git repository of :attr:`written`."""
        repository = Path(shutil.copytree(self.written, self._folder / "repository"))
        for words in (("init",), ("add", "."), ("commit", "-m", "all")):
            run(*GIT, "-C", repository, *words)
        return repository

    @cached_property
    def wheel(self) -> Path:
        """A wheel of :attr:`quarter`."""
        with zipfile.ZipFile(path := self._folder / "tree-1-py3-none-any.whl", "w") as wheel:
            for name in files_of(self.quarter):
                wheel.write(self.quarter / name, name)
            wheel.writestr("tree-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tree\nVersion: 1\n")
            wheel.writestr("tree-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
            wheel.writestr("tree-1.dist-info/RECORD", "")
        return path
