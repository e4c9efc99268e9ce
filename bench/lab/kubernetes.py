"""Tests the Helm chart on a real kubelet, which tools/kube.sh starts.  It is a step of a release: `make kubernetes`."""

import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event

from botocore.exceptions import BotoCoreError, ClientError

from bench.lab.engine import IMAGE, EngineCase
from dfs.test.functional.served import content
from dfs.test.pieces import ROOT

KUBE = str(ROOT / "tools" / "kube.sh")
KEYS = {"access_key_id": "chart-key", "secret_access_key": "chart-secret"}
SECRET = "DFS_ACCESS_KEY=chart-key", "DFS_SECRET_KEY=chart-secret", "DFS_BUCKETS=media"
VALUES = f"image.repository={IMAGE},image.tag=latest,existingSecret=keys,replicas=3,onePodPerNode=false"


class ChartTests(EngineCase):
    needs_own_engine = True  # a cluster that the machine knows may be one that is in use

    def _start_engine(self) -> None:
        self.script(KUBE, "fetch")
        super()._start_engine()

    def kube(self, *argv: str) -> str:
        return self.script(KUBE, "run", self.engine, *argv)

    def roll_out(self) -> None:
        self.kube("kubectl", "rollout", "status", "statefulset/dfs", "--timeout=15m")

    def load(self, url: str, done: Event) -> tuple[list[str], list[str], float]:
        """Store and read files without ever trying again.  Returns their names, the errors and the longest wait."""
        stored: list[str] = []
        errors: list[str] = []
        s3 = self.s3(url, KEYS, 40)
        longest = 0.0
        while not done.wait(0.1):
            name = f"file-{len(stored) + len(errors)}"
            began = time.monotonic()
            try:
                s3.put_object(Bucket="media", Key=name, Body=content(name))
                between = time.monotonic()
                assert s3.get_object(Bucket="media", Key=name)["Body"].read() == content(name), name
                stored.append(name)
                longest = max(longest, between - began, time.monotonic() - between)
            except (BotoCoreError, ClientError) as error:
                errors.append(str(error))
        return stored, errors, longest

    def test_three_pods(self) -> None:
        """A rolling update fails no request, and a pod that has lost its volume returns with a new one."""
        self.script(KUBE, "start", self.engine)
        self.script(KUBE, "load", self.engine, IMAGE)
        self.script(KUBE, "volumes", self.engine, "4")
        self.kube("kubectl", "create", "secret", "generic", "keys", *(f"--from-literal={each}" for each in SECRET))
        self.kube("helm", "install", "dfs", str(ROOT / "chart"), f"--set={VALUES},resources.requests.cpu=50m")
        self.roll_out()
        url = "http://{}:9000".format(self.kube("kubectl", "get", "service/dfs", "-o=jsonpath={.spec.clusterIP}"))
        with ThreadPoolExecutor(1) as pool:
            loading = pool.submit(self.load, url, done := Event())
            try:
                self.kube("kubectl", "rollout", "restart", "statefulset/dfs")
                self.roll_out()
            finally:
                done.set()
        stored, errors, longest = loading.result()
        print(f"\n{2 * len(stored)} requests in the rolling update, {len(errors)} failed, the longest {longest:.1f} s")
        assert not errors, errors

        self.kube("kubectl", "delete", "pvc/disk1-dfs-0", "--wait=false")
        self.kube("kubectl", "delete", "pod/dfs-0")
        status = [KUBE, "run", self.engine, "kubectl", "exec", "dfs-1", "--", "dfs", "status", "-v"]
        self.on_host = []
        self.until(lambda: "dfs-0-2" in (told := self.attempt(*status).stdout) and "PROBLEM" not in told, "health", 600)
        s3 = self.s3(url, KEYS, 40)
        for name in stored:
            assert s3.get_object(Bucket="media", Key=name)["Body"].read() == content(name), name
