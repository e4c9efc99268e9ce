"""The Helm chart.  A real API server accepts it, and its commands run in namespaces.

The real kubelet of kubernetes.py takes too long for every run. Here the test plays its part: it gives each pod a
host name, an address, volumes, variables and /etc/hosts, and asks the probes.
"""

import contextlib
import json
import os
import random
import shlex
import ssl
import subprocess
from base64 import b64decode
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

import yaml
from twisted.trial.unittest import SkipTest

from bench.lab.case import LabCase
from bench.lab.network import address, ip
from dfs.test.functional.served import Served, content
from dfs.test.pieces import ROOT

PROGRAMS = ROOT / ".build" / "kubernetes" / "bin"
CHART = [str(ROOT / "chart"), "--set=image.repository=dfs,existingSecret=keys"]
SECRET = {"DFS_ACCESS_KEY": "chart-key", "DFS_SECRET_KEY": "chart-secret", "DFS_BUCKETS": "media"}
KEYS = {"access_key_id": "chart-key", "secret_access_key": "chart-secret"}
WAIT_TIMEOUT = 180.0


class ChartCase(LabCase):
    def setUp(self) -> None:
        if not (PROGRAMS / "helm").exists():
            raise SkipTest("Helm and Kubernetes are not installed")
        super().setUp()

    def helm(self, *argv: str, code: int = 0) -> str:
        command = [str(PROGRAMS / "helm"), *argv]
        done = subprocess.run(command, env={"HOME": self.folder}, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done.stderr if code else done.stdout


class ApiServerTests(ChartCase):
    def start_server(self, program: str, *flags: str) -> None:
        self.served.append(self.spawn_logged(program, [str(PROGRAMS / program), *flags], env={}))

    def call(self, path: str, body: object = None) -> str:
        """Raises OSError, also for a refusal."""
        context = ssl.create_default_context(cafile=f"{self.folder}/apiserver.crt")
        with contextlib.closing(HTTPSConnection("127.0.0.1", 6443, timeout=30, context=context)) as connection:
            headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(response.read().decode())
            return response.read().decode()

    def is_up(self) -> bool:
        with contextlib.suppress(OSError):
            return self.call("/readyz") == "ok"
        return False

    def test_install_and_grow(self) -> None:
        """Its pods meet the strictest security standard, an upgrade keeps the peers' secret, and bad values fail."""
        self.helm("lint", "--strict", *CHART)
        for value, words in (("replicas=2", "no majority"), ("replica=3", "replica"), ("image.repository=", "push")):
            self.assertIn(words, self.helm("template", *CHART, f"--set={value}", code=1))
        self.token = random.Random().randbytes(16).hex()
        Path(self.folder, "tokens").write_text(f"{self.token},admin,1,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", f"{self.folder}/key"], check=True, capture_output=True)
        self.start_server("etcd", "--unsafe-no-fsync")
        self.start_server(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--cert-dir=.",
            f"--advertise-address={address(5)}", "--token-auth-file=tokens", "--service-account-issuer=test",
            "--service-account-key-file=key", "--service-account-signing-key-file=key",
            "--service-cluster-ip-range=10.78.0.0/24", "--disable-admission-plugins=ServiceAccount",
        )  # fmt: skip
        self.until(self.is_up, "the API server", WAIT_TIMEOUT)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("/api/v1/namespaces", {"metadata": {"name": "s3", "labels": labels}})
        server = ["--kube-apiserver=https://127.0.0.1:6443", f"--kube-ca-file={self.folder}/apiserver.crt"]
        release = ["dfs", *CHART, *server, f"--kube-token={self.token}", "--namespace=s3", "--set=volumes.count=4"]
        secrets = []
        for words in (["install"], ["upgrade", "--set=replicas=3,env.DFS_TRASH=30d,extraArgs={--domain=s3.test}"]):
            self.helm(*words, *release)
            secrets.append(json.loads(self.call("/api/v1/namespaces/s3/secrets/dfs-peers"))["data"])
        self.assertEqual(secrets[0]["DFS_PEER_SECRET"], secrets[1]["DFS_PEER_SECRET"])
        self.assertEqual([len(b64decode(each["PEERS"]).split(b",")) for each in secrets], [1, 3])
        budget = json.loads(self.call("/apis/policy/v1/namespaces/s3/poddisruptionbudgets/dfs"))["spec"]
        spec = json.loads(self.call("/apis/apps/v1/namespaces/s3/statefulsets/dfs"))["spec"]
        self.assertEqual(budget, {"maxUnavailable": 1, "selector": spec["selector"]})
        self.assertEqual(spec["template"]["metadata"]["annotations"], {"dfs/peers": "3"})
        pod, claims = spec["template"]["spec"], [each["metadata"]["name"] for each in spec["volumeClaimTemplates"]]
        (container,), (apart,) = pod["containers"], *pod["affinity"]["podAntiAffinity"].values()
        self.assertEqual(container["env"], [{"name": "DFS_TRASH", "value": "30d"}])
        self.assertIn("--domain=s3.test", container["args"])
        self.assertEqual(apart, {"labelSelector": spec["selector"], "topologyKey": "kubernetes.io/hostname"})
        service = json.loads(self.call("/api/v1/namespaces/s3/services/dfs"))["spec"]
        self.assertEqual(service["selector"], spec["template"]["metadata"]["labels"])
        ports = {each["name"]: each["containerPort"] for each in container["ports"]}
        self.assertEqual([ports[each["targetPort"]] for each in service["ports"]], [9000, 9443])
        pod["volumes"] += [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
        self.call("/api/v1/namespaces/s3/pods", {"metadata": {"name": "dfs-0"}, "spec": pod})


class PodTests(ChartCase):
    def render(self, values: str) -> None:
        found = list(filter(None, yaml.safe_load_all(self.helm("template", "dfs", *CHART, f"--set={values}"))))
        objects = {(each["kind"], each["metadata"]["name"]): each for each in found}
        self.spec = objects["StatefulSet", "dfs"]["spec"]
        self.assertEqual(self.spec["podManagementPolicy"], "Parallel")
        self.assertTrue(objects["Service", self.spec["serviceName"]]["spec"]["publishNotReadyAddresses"])
        (self.container,) = self.spec["template"]["spec"]["containers"]
        made = {name: b64decode(value).decode() for name, value in objects["Secret", "dfs-peers"]["data"].items()}
        for source in self.container["envFrom"]:
            self.environment |= {"keys": SECRET, "dfs-peers": made}[source["secretRef"]["name"]]
        self.pods: dict[int, Served] = {}
        self.addresses: dict[int, str] = {}
        self.volumes = {pod: self.claim(f"pod{pod}") for pod in range(self.spec["replicas"])}
        self.stored: list[str] = []

    def claim(self, prefix: str) -> dict[str, str]:
        """New volumes for a pod, by their mount points."""
        paths = {each["name"]: each["mountPath"] for each in self.container["volumeMounts"]}
        names = [each["metadata"]["name"] for each in self.spec["volumeClaimTemplates"]]
        return {paths[name]: self.drives(f"{prefix}-{name}")[0] for name in names}

    def create(self, pod: int, number: int) -> None:
        """Start a pod whose address ends with this number."""
        self.addresses[pod] = address(number)
        namespace, hosts = os.path.basename(self.namespace(pod + 1)), Path(self.folder, "hosts")
        ip("-n", namespace, "address", "add", f"{address(number)}/24", "dev", "eth0")
        for host in (1, 2, 3, 5):
            ip("-n", os.path.basename(self.namespace(host)), "neighbour", "flush", "all")
        domain = f"{self.spec['serviceName']}.default.svc.cluster.local"
        hosts.write_text("".join(f"{at} dfs-{each}.{domain}\n" for each, at in self.addresses.items()))
        steps = [["hostname", f"dfs-{pod}"], ["mount", "--bind", str(hosts), "/etc/hosts"]]
        steps += [["mount", "-t", "tmpfs", "tmpfs", "/mnt"]]
        steps += [["mount", "--mkdir", "--bind", path, inside] for inside, path in self.volumes[pod].items()]
        script = " && ".join([*map(shlex.join, steps), 'exec "$@"'])
        before = [*self.on(pod + 1), "unshare", "--mount", "--uts", "sh", "-c", script, "sh"]
        self.assertEqual(self.container["args"][:2], ["dfs", "serve"])
        home = f"{self.folder}/home{len(self.served)}"
        words = [word.replace("$(PEERS)", self.environment["PEERS"]) for word in self.container["args"][2:]]
        self.pods[pod] = self.start(words, before, XDG_CONFIG_HOME=home, XDG_STATE_HOME=home)
        self.dir = next(iter(self.volumes[pod].values()))

    def delete(self, *pods: int) -> None:
        for pod in pods:
            if served := self.pods.pop(pod, None):
                self.assertEqual(served.stop(), 0, served.errors)
                self.assertNotIn("Traceback", served.errors)
            ip("-n", os.path.basename(self.namespace(pod + 1)), "address", "flush", "dev", "eth0")

    def passes(self, pod: int, probe: str) -> bool:
        self.assertIsNone(self.pods[pod].process.poll(), self.pods[pod].errors)
        get = self.container[probe]["httpGet"]
        (port,) = (each["containerPort"] for each in self.container["ports"] if each["name"] == get["port"])
        connection = HTTPConnection(self.addresses[pod], port, timeout=self.container[probe]["timeoutSeconds"])
        with contextlib.suppress(OSError), contextlib.closing(connection):
            connection.request("GET", get["path"])
            return connection.getresponse().status == 200
        return False

    def health_check(self, pod: int) -> str:
        """What the health check of the image prints."""
        check = [ROOT / "tools" / "container-mc.sh", "ready", "local"]
        environment = self.environment | {"DFS_ADDRESS": self.addresses[pod]}
        done = subprocess.run(check, env=environment, capture_output=True, text=True, check=False)
        return done.stderr if done.returncode else done.stdout

    def compare(self) -> None:
        """Once the pods are ready, each stores a file, and each reads all files."""
        self.until(lambda: all(self.passes(pod, "readinessProbe") for pod in self.pods), "readiness", WAIT_TIMEOUT)
        clients: list[Any] = [self.s3(f"http://{self.addresses[pod]}:9000", KEYS, 40) for pod in self.pods]
        for client in clients:
            self.stored.append(name := f"file-{len(self.stored)}")
            client.put_object(Bucket="media", Key=name, Body=content(name))
        for client in clients:
            for name in self.stored:
                self.assertEqual(client.get_object(Bucket="media", Key=name)["Body"].read(), content(name))

    def test_three_pods(self) -> None:
        """They form one cluster, and keep it through new addresses, exchanged ones, and the loss of pod 0's volume."""
        self.render("replicas=3")
        self.delete(0, 1, 2)
        for pod in range(3):
            self.create(pod, 10 + pod)
        self.compare()
        self.assertEqual(self.seats(), ["dfs-0-1", "dfs-1-1", "dfs-2-1"])

        for pod in (2, 1, 0):  # a rolling update
            self.delete(pod)
            if pod == 0:
                self.compare()
            self.create(pod, 20 + pod)
            self.compare()

        self.delete(0, 1)
        self.until(lambda: "error: 503" in self.health_check(2), "the failure of the last pod's health check")
        self.assertEqual((self.passes(2, "readinessProbe"), self.passes(2, "livenessProbe")), (False, True))
        self.delete(2)
        self.volumes[0] = self.claim("empty")
        self.create(0, 21)
        self.until(lambda: "waiting for the peers" in self.pods[0].errors, "the wait of pod 0")
        self.create(1, 22)
        self.until(lambda: self.passes(1, "startupProbe") and self.passes(1, "livenessProbe"), "life without a leader")
        self.assertFalse(self.passes(1, "readinessProbe"))
        self.create(2, 30)
        self.compare()
        disks = ["dfs-0-2", "dfs-1-1", "dfs-2-1"]
        self.until(lambda: self.seats() == sorted(self.disk_names()) == disks, "the replacement", WAIT_TIMEOUT)
