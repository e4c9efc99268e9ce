"""The image on a real engine.  It is one story, because the build takes most of the time."""

import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

from twisted.trial.unittest import SkipTest

from bench.lab.engine import IMAGE, EngineCase
from dfs.runtime.address import Address
from dfs.serve.network import why_not_free
from dfs.test.pieces import ROOT

URL = "http://127.0.0.1:9000"
KEYS = {"access_key_id": "minio-user", "secret_access_key": "minio-password"}
OLDER_NAMES = {"MINIO_ACCESS_KEY": "minio-user", "MINIO_SECRET_KEY": "minio-password", "MINIO_DEFAULT_BUCKETS": "media"}
MINIO = {
    "command": 'server /data --console-address ":9001"',
    "environment": OLDER_NAMES | {"MINIO_SERVER_URL": "http://s3.test:9000"},
    "ports": ["127.0.0.1:9000:9000", "127.0.0.1:9001:9001"],
    "volumes": ["data:/data"],
    "healthcheck": {"test": ["CMD", "curl", "-f", "http://localhost:9000/minio/health/live"], "interval": "2s"},
}
"""A service that was written for MinIO, without its image."""


class ImageTests(EngineCase):
    def setUp(self) -> None:
        super().setUp()
        if busy := why_not_free(Address("127.0.0.1", 9000)) or why_not_free(Address("127.0.0.1", 9001)):
            raise SkipTest(f"the ports 9000 and 9001 are needed: {busy}")
        self.project = Path(self.folder, f"dfs-test-{os.getpid()}")
        self.project.mkdir()
        self.addCleanup(self.compose, "down", "--volumes", "--timeout=0")

    def compose(self, *argv: str) -> str:
        return self.must("docker", "compose", *argv, folder=self.project)

    def write(self, **changes: Any) -> None:
        """MinIO's file with our image.  None removes a key."""
        service = {key: value for key, value in (MINIO | {"image": IMAGE} | changes).items() if value is not None}
        service["healthcheck"] = {"retries": 60} | service["healthcheck"]
        file = {"services": {"dfs": service}, "volumes": {"data": None}}
        (self.project / "compose.yaml").write_text(json.dumps(file))

    def up(self, **changes: Any) -> None:
        self.write(**changes)
        done = self.attempt("docker", "compose", "up", "--detach", "--wait", folder=self.project)
        self.assertEqual(done.returncode, 0, self.compose("logs"))

    def refusal(self, **changes: Any) -> str:
        self.write(**changes)
        done = self.attempt("docker", "compose", "run", "--rm", "-T", "dfs", folder=self.project)
        self.assertEqual(done.returncode, 2, done.stderr)
        return done.stderr

    def inside(self, *argv: str) -> str:
        return self.compose("exec", "-T", "dfs", *argv)

    def console_page(self) -> str:
        request = Request("http://127.0.0.1:9001/", headers={"Accept": "text/html"})
        with build_opener(ProxyHandler({})).open(request, timeout=30) as answer:
            return str(answer.url)

    def test_story(self) -> None:
        """The README's lines, and then a compose file for MinIO in which only the image is changed."""
        for step in self.readme, self.in_place_of_minio, self.volume_is_passed_over, self.owners, self.first_image:
            step()
            self.compose("down", "--volumes")

    def readme(self) -> None:
        (self.project / "compose.yaml").write_text((ROOT / "compose.yaml").read_text())
        self.must("docker", "tag", IMAGE, built := f"{self.project.name}-dfs")
        self.addCleanup(self.attempt, "docker", "rmi", "--force", built)
        (start,) = re.findall(r"(?ms)^```\n(docker compose up.*?)^```", (ROOT / "doc" / "start.md").read_text())
        (use,) = re.findall(r"(?ms)^```sh\n(echo hello.*?)^```", (ROOT / "README.md").read_text())
        lines = re.sub(r"(?m)^aws .*", "", f"shopt -s expand_aliases\n{start}{use}echo $AWS_ENDPOINT_URL")
        typed = self.must("bash", "-eo", "pipefail", "-c", lines, folder=self.project)
        self.assertRegex(typed, rf"(?s)hello\n.*`docker compose up -d`.*{URL}/_console/#login=.*\n{URL}$")
        self.assertIn("HTTP on port 9000 and HTTPS on port 9443 of this container", self.compose("logs"))
        invited = self.attempt("docker", "compose", "exec", "-T", "dfs", "dfs", "invite", folder=self.project)
        self.assertIn("network_mode: host", invited.stderr)

    def in_place_of_minio(self) -> None:
        self.assertRegex(self.refusal(mem_limit="200m"), r"too little\s+raise the memory limit to")
        self.up(mem_limit="256m", memswap_limit="256m")
        self.assertTrue(self.console_page().endswith(":9001/_console/"))
        self.assertIn("http://s3.test:9000/_console/#login=", self.inside("dfs", "console"))
        s3, content = self.s3(URL, KEYS, send_timeout=300), os.urandom(12 << 20)

        def round_trip(key: int) -> bool:
            s3.put_object(Bucket="media", Key=str(key), Body=content)
            return bool(s3.get_object(Bucket="media", Key=str(key))["Body"].read() == content)

        with ThreadPoolExecutor(10) as pool:
            self.assertEqual(list(pool.map(round_trip, range(10))), [True] * 10)
        self.assertEqual(json.loads(self.inside("dfs", "status", "--json"))["health"]["problems"], [])

        self.set_up_without_mc()

        self.compose("down")
        self.up(command=None, volumes=["data:/bitnami/minio/data"])
        self.assertTrue(self.console_page().endswith(":9001/_console/"))
        self.assertTrue(self.s3(URL, KEYS).get_object(Bucket="media", Key="7")["Body"].read() == content)

    def set_up_without_mc(self) -> None:
        """The manual's service makes a user with a policy, and may run twice."""
        block = re.search(r"```yaml\n(.*?)```", (ROOT / "doc" / "containers.md").read_text(), re.DOTALL)
        assert block is not None
        (self.project / "setup.yaml").write_text(block[1].replace("image: dfs", f"image: {IMAGE}"))
        for _ in range(2):
            self.compose("--file=compose.yaml", "--file=setup.yaml", "run", "--rm", "-T", "setup")
        app = self.s3(URL, {"access_key_id": "app", "secret_access_key": "change-this-secret"})
        app.put_object(Bucket="media", Key="of-app", Body=b"")
        self.assertRaises(app.exceptions.ClientError, app.create_bucket, Bucket="other")

    def volume_is_passed_over(self) -> None:
        self.assertIn("use the volume /srv instead", self.refusal(command=None, volumes=["data:/srv"]))
        self.up(command=None, volumes=None)
        self.assertIn("/var/lib/dfs/data will be deleted with the container", self.compose("logs"))
        self.s3(URL, KEYS).put_object(Bucket="media", Key="a", Body=b"text")
        self.up(command=None)  # Compose keeps the anonymous volume
        told = self.attempt("docker", "compose", "exec", "-T", "dfs", "dfs", "status", folder=self.project).stdout
        self.assertIn("volume /data is not served", " ".join(told.split()))
        move = re.search(r"```\n(docker compose stop.*?)```", (ROOT / "doc" / "containers.md").read_text(), re.DOTALL)
        assert move is not None
        self.must("bash", "-ec", move[1].replace(" dfs mv", f" {IMAGE} mv"), folder=self.project)
        self.compose("down")
        self.up(command=None)
        self.assertEqual(self.inside("dfs", "cat", "media/a"), "text")

    def owners(self) -> None:
        """Only an empty folder gets another owner, and MinIO's data is not touched."""
        own, minio, empty = (Path(self.folder, name) for name in ("of-1000", "of-minio", "of-root"))
        for folder in own, minio / ".minio.sys", empty:
            folder.mkdir(parents=True)
        self.assertIn("dfs import http://", self.refusal(volumes=[f"{minio}:/data"]))
        self.assertEqual([path.name for path in minio.rglob("*")], [".minio.sys"])
        if os.geteuid():
            return
        os.chown(own, 1000, 1000)
        volumes, ready = [f"{own}:/data1", f"{empty}:/data2"], {"test": ["CMD", "mc", "ready", "local"]}
        command = "dfs serve --any-folder --gateway 9100 /data1 /data2"
        self.up(command=command, volumes=volumes, read_only=True, healthcheck=ready | {"interval": "2s"})
        self.compose("stop")
        self.assertEqual({path.stat().st_uid for path in (*own.rglob("*"), *empty.rglob("*"))}, {1000})
        self.assertEqual(minio.stat().st_uid, 0)

    def first_image(self) -> None:
        """A volume of 0.2.0 holds a local cluster.  The start is refused, and the line that it advises copies the
        files out.
        """
        home = {"volumes": ["data:/var/lib/dfs"], "command": None, "environment": None}
        self.write(**home)
        made = "dfs cluster up -m 1 -s 3 && echo text | dfs put - a && dfs cluster down"
        self.compose("run", "--rm", "-T", "--user=900", "dfs", "sh", "-c", made)
        advised = re.search(r"sh -c '(.*)'", self.refusal(**home))
        assert advised is not None
        copy_and_read = f"({advised[1].replace('/files', '/tmp/files')}) >&2 && cat /tmp/files/a"
        self.assertEqual(self.compose("run", "--rm", "-T", "--user=900", "dfs", "sh", "-c", copy_and_read), "text")
