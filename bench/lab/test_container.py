"""The Dockerfile, built by podman on a stand-in for its base: the system of `make setup-system`, with Debian's Python.

`buildah run` runs the image's commands in a chroot, which needs no control groups.  The test mounts what an
engine would.  It is one test, because the build takes most of the time.  The base stays in .build/containers.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import ssl
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.test.functional.served import ServeCase, Served
from dfs.test.pieces import ROOT

SYSTEM = ROOT / ".build" / "system"
STORE = [f"--root={ROOT}/.build/containers", f"--runroot={ROOT}/.build/containers-run"]
BASE = """FROM scratch
COPY . /
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin PIP_CERT=/run/authorities.pem
RUN apt-get update && apt-get install -y --no-install-recommends python3-venv python3-dev
"""
KEYS = {"access_key_id": "minio-user", "secret_access_key": "minio-password"}
MINIO = ["MINIO_ROOT_USER=minio-user", "MINIO_ROOT_PASSWORD=minio-password", "MINIO_DEFAULT_BUCKETS=media"]


def terminate_init(pid: int) -> None:
    """SIGTERM to the tini below this process, as an engine sends it.  Any thread of buildah may have started it."""
    if Path(f"/proc/{pid}/comm").read_text() == "tini\n":
        os.kill(pid, signal.SIGTERM)
        return
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        for child in children.read_text().split():
            terminate_init(int(child))


class ImageTests(ServeCase):
    def setUp(self) -> None:
        super().setUp()
        if os.geteuid() or not SYSTEM.exists() or not all(map(shutil.which, ("podman", "buildah"))):
            raise SkipTest("no image can be built here: that takes root and `make setup-system`")
        self.drives("trial")  # skips the test if nothing can be mounted
        Path(self.folder, "Base").write_text(BASE)
        build = ["podman", *STORE, "build", "--isolation=chroot", "--format=docker", "--pull=never"]
        self.must(*build, "--tag=dfs-base", f"--file={self.folder}/Base", str(SYSTEM))
        authorities = f"--volume={ssl.get_default_verify_paths().cafile}:/run/authorities.pem:ro"
        build.append("--layers=false")  # storing each step costs more than a later run would save
        self.must(*build, "--tag=dfs", "--build-arg=BASE=localhost/dfs-base", authorities, str(ROOT))
        self.image = json.loads(self.must("buildah", *STORE, "inspect", "--type=image", "dfs"))["Docker"]["config"]
        self.container = self.must("buildah", *STORE, "from", "--pull-never", "dfs")
        self.addCleanup(self.must, "buildah", *STORE, "rm", self.container)
        self.must("buildah", *STORE, "config", "--volume=/var/lib/dfs-", self.container)  # it would hide the test's
        self.root = self.must("buildah", *STORE, "mount", self.container)

    def must(self, *words: str) -> str:
        done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout[-3000:] + done.stderr)
        return done.stdout.strip()

    def volume(self, name: str, owner: int, mode: int = 0o755) -> Path:
        path = Path(*self.drives(name))
        os.chown(path, owner, owner)
        path.chmod(mode)
        return path

    def create(self, volumes: dict[str, Path], *flags: str) -> None:
        """Prepare a new container.  The folders of its root are read-only, except /run, where buildah writes."""
        number, home = len(self.served), os.stat(f"{self.root}/var/lib/dfs")
        memory = self.volume(f"shm{number}", 0, 0o1777)  # the chroot gets the /dev of its caller
        private = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /dev/shm && exec "$@"', str(memory)]
        fresh = {"/var/lib/dfs": self.volume(f"home{number}", home.st_uid, home.st_mode)}
        folders = ("etc", "home", "opt", "root", "tmp", "usr", "var")
        mounts = [f"--volume={self.root}/{name}:/{name}:ro" for name in folders]
        mounts += [f"--volume={path}:{inside}" for inside, path in (fresh | volumes).items()]
        variables = [f"--env={each}" for each in (*MINIO, f"DFS_ADDRESS={self.address(1)}")]
        run = [*private, "buildah", *STORE, "run", "--isolation=chroot"]
        self.inside = [*run, *mounts, *variables, *flags, self.container, "--"]

    def launch(self, *command: str) -> Served:
        log = Path(self.folder, f"log{len(self.served)}")
        with log.open("wb") as out:
            words = [*self.inside, *self.image["Entrypoint"], *(command or self.image["Cmd"])]
            process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        self.served.append(served := Served(process, log, log))
        self.addCleanup(self.stop, served)
        return served

    def stop(self, served: Served) -> int:
        if served.process.poll() is None:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it is ending by itself
                terminate_init(served.process.pid)
        return served.process.wait(70)

    def health(self) -> str:
        """What the image's check prints if it passes."""
        check = [*self.inside, *self.image["Healthcheck"]["Test"][1:]]
        done = subprocess.run(check, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        return "" if done.returncode else done.stdout.strip()

    def test_volumes(self) -> None:
        """The image serves volumes of any owner without root and without writing elsewhere, and tells its health."""
        home = self.volume("of-root", 0)
        self.create({"/var/lib/dfs": home})
        served = self.serving(self.launch("--gateway", "9100"))
        self.until(lambda: self.health() == "ok", "health")
        self.s3(f"http://{self.address(1)}:9100", KEYS).put_object(Bucket="media", Key="a", Body=b"text")
        self.assertEqual(self.stop(served), 0)
        self.assertEqual(self.health(), "")

        self.create({"/var/lib/dfs": home})
        served = self.serving(self.launch())
        self.assertEqual(self.must(*self.inside, "dfs", "cat", "media/a"), "text")
        self.assertEqual(self.stop(served), 0)
        self.assertEqual({path.stat().st_uid for path in home.rglob("*")}, {900})

        own, minio = self.volume("of-1000", 1000, 0o700), self.volume("of-minio", 0)
        (minio / ".minio.sys").mkdir()
        self.create({"/data": minio})
        served = self.launch("dfs", "serve", "/data")
        self.assertEqual(served.process.wait(60), 2)
        self.assertIn("holds MinIO's data", served.errors)

        for flags, disks, word in ((["--user=1000:1000"], ["/data1"], "ok"), ([], ["/data", "/data1"], "degraded")):
            self.create({"/data": minio, "/data1": own}, *flags)
            served = self.serving(self.launch("dfs", "serve", *disks))
            self.until(lambda word=word: self.health() == word, word)
            self.assertIn("media", self.must(*self.inside, "dfs", "ls"))
            self.assertEqual(self.stop(served), 0)
        self.assertEqual({path.stat().st_uid for path in own.rglob("*")}, {1000})
        self.assertEqual([path.stat().st_uid for path in (minio, *minio.rglob("*"))], [0, 0])
