"""Build the files of a release into dist/: `make release`.  Nothing is uploaded.

    python tools/release.py [--tag vVERSION] [--image REPOSITORY] [PART...]

python         the sdist, and the wheel, which is built from the sdist
chart          the Helm chart; needs helm
amd64, arm64   the image, as a file for `docker load`; needs Docker, and qemu in binfmt_misc for a foreign processor

.github/workflows/release.yml runs this on a tag, and uploads the files.
"""

import argparse
import hashlib
import importlib.metadata
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from bootstrap import ROOT, install
from extras import KUBERNETES

DIST = ROOT / "dist"
ARCHITECTURES = ("amd64", "arm64")
PARTS = ("python", "chart", *ARCHITECTURES)
LOCAL_IMAGE = "dfs"


def version_of(root: Path) -> str:
    """Return the version of the package in this checkout."""
    text = (root / "dfs" / "__init__.py").read_text(encoding="utf-8")
    [version] = re.findall(r'(?m)^__version__ = "(.+)"$', text)
    return str(version)


def version_problems(root: Path, tag: str | None) -> list[str]:
    """Return a message for each place that does not have the package's version.

    :param tag: of the release.  Only with one must the changelog be finished.
    """
    version = version_of(root)
    chart = (root / "chart" / "Chart.yaml").read_text(encoding="utf-8").splitlines()
    needed = (f"version: {version}", f'appVersion: "{version}"')
    problems = [f"chart/Chart.yaml needs the line `{line}`" for line in needed if line not in chart]
    if tag is None:
        return problems

    if tag != f"v{version}":
        problems.append(f"the tag is {tag}, but dfs/__init__.py has the version {version}")
    headings = re.findall(r"(?m)^## (.+)$", (root / "CHANGELOG.md").read_text(encoding="utf-8"))
    if not re.fullmatch(rf"{re.escape(version)} \(\d{{4}}-\d\d-\d\d\)", headings[0]):
        problems.append(f"the first release in CHANGELOG.md must be `{version} (YYYY-MM-DD)`, not `{headings[0]}`")
    return problems


def find_helm() -> str | None:
    """Return the machine's helm, or else the one that `make setup-extras` has installed."""
    return shutil.which("helm") or shutil.which("helm", path=KUBERNETES / "bin")


def has_docker() -> bool:
    """Whether a Docker engine answers."""
    if not shutil.which("docker"):
        return False
    return subprocess.run(["docker", "version"], capture_output=True, check=False).returncode == 0


def tool_problems(parts: list[str]) -> list[str]:
    """Return a message for each program that these parts need and the machine lacks."""
    problems = []
    if "chart" in parts and not find_helm():
        problems.append("the chart needs helm: install it, or leave the chart out with ONLY=python")
    if set(parts) & set(ARCHITECTURES) and not has_docker():
        problems.append('the images need a Docker engine: start one, or leave them out with ONLY="python chart"')
    return problems


def run(*command: str | Path) -> None:
    """Print a command and run it.  If it fails, the program ends."""
    line = shlex.join(map(str, command))
    print(f"release: {line}", flush=True)
    if subprocess.run(command, cwd=ROOT, stdin=subprocess.DEVNULL, check=False).returncode:
        raise SystemExit(f"release: this command failed: {line}")


def build_python() -> None:
    """Build the sdist, and the wheel from it, which proves that the sdist is complete."""
    if not install("build"):
        raise SystemExit("release: the package `build` cannot be installed; .build/setup.log tells why")
    run(sys.executable, "-P", "-m", "build", "--outdir", DIST, ROOT)


def build_chart(image: str | None) -> None:
    """Check and pack the chart.

    :param image: the repository that it uses by default.  Without one, whoever installs it must name one.
    """
    helm = find_helm()
    assert helm
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(ROOT / "chart", Path(folder, "dfs"))
        if image:
            values = chart / "values.yaml"
            text = re.sub(r"(?m)^  repository: .*$", f'  repository: "{image}"', values.read_text(encoding="utf-8"))
            values.write_text(text, encoding="utf-8")
        run(helm, "lint", "--strict", *([] if image else [f"--set=image.repository={LOCAL_IMAGE}"]), chart)
        run(helm, "package", "--destination", DIST, chart)


def tested_versions() -> str:
    """Return the versions of the libraries in this environment, which `make test` runs in, as pip's constraints."""
    pins = {f"{each.name}=={each.version}" for each in importlib.metadata.distributions() if each.name != "dfs-twisted"}
    return " ".join(sorted(pins))


def build_image(image: str, version: str, architecture: str) -> None:
    """Build the image for one processor, see that dfs starts in it, and save it."""
    name = f"{image}:{version}-{architecture}"
    platform = f"--platform=linux/{architecture}"
    label = f"--label=org.opencontainers.image.version={version}"
    run("docker", "build", platform, f"--tag={name}", label, f"--build-arg=VERSIONS={tested_versions()}", ROOT)
    run("docker", "run", "--rm", "--network=none", platform, name, "dfs", "--version")
    run("docker", "save", "--output", DIST / f"dfs-image-{version}-{architecture}.tar", name)


def write_checksums() -> None:
    """Write dist/SHA256SUMS, in the format of sha256sum, and print it."""
    lines = []
    for path in sorted(DIST.iterdir()):
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    (DIST / "SHA256SUMS").write_text("".join(lines), encoding="utf-8")
    print("release: dist/ has these files", "".join(lines), sep="\n", end="")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    parser.add_argument("--tag", help="refuse to build unless the version and the changelog are those of this tag")
    parser.add_argument("--image", metavar="REPOSITORY", help="the name of the images, which the chart then uses")
    options = parser.parse_args()
    parts = options.parts or list(PARTS)
    if unknown := [part for part in parts if part not in PARTS]:
        parser.error(f"there is no part {unknown[0]}; choose from {', '.join(PARTS)}")
    if problems := version_problems(ROOT, options.tag) + tool_problems(parts):
        raise SystemExit("\n".join(f"release: {problem}" for problem in problems))

    if DIST.exists():
        shutil.rmtree(DIST)
    DIST.mkdir()
    if "python" in parts:
        build_python()
    if "chart" in parts:
        build_chart(options.image)
    for architecture in ARCHITECTURES:
        if architecture in parts:
            build_image(options.image or LOCAL_IMAGE, version_of(ROOT), architecture)
    write_checksums()


if __name__ == "__main__":
    main()
