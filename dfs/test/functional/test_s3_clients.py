"""The scripts of dfs/gateway/test/clients on a real cluster, each over HTTP and HTTPS, and the manual's recipes."""

import re
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.s3.setup import served
from dfs.gateway.test.clients import SCRIPTS, boto_client, client_environment, run_script
from dfs.gateway.test.clients.installed import CONDA_FORGE, NPM, programs
from dfs.manual import pages
from dfs.test.pieces import ROOT

RECIPE = re.compile(r"^```(\w+)\n(.*?)^```", re.MULTILINE | re.DOTALL)
INTERPRETERS = {
    "sh": ["bash", "-euo", "pipefail", "-c"],
    "python": [sys.executable, "-c"],
    "sql": ["duckdb", "-unsigned", "-bail", "-c", "SET autoinstall_known_extensions = false; LOAD httpfs", "-c"],
}
KEYS = ("app-key", "app-secret")


def recipes():
    """Yield the client, the language and the text of each recipe for S3 in the manual."""
    for page, section in (("s3.md", "clients"), ("data.md", "through-s3")):
        clients = pages.section((ROOT / "doc" / page).read_text("utf-8"), section)
        for heading in pages.headings(clients)[1:]:
            name = pages.anchor(heading.title)
            for language, text in RECIPE.findall(pages.section(clients, name)):
                yield name, language, text


class ClientTests(SynchronousTestCase):
    def run_scripts(self, names):
        """A missing client makes a skip, after the others have passed."""
        missing = []
        with served() as gateway:
            for name in sorted(names):
                try:
                    for url in (gateway.http, gateway.https):
                        run_script(name, gateway.environment(url))
                except SkipTest as reason:
                    missing.append(str(reason))
        if missing:
            raise SkipTest("; ".join(missing))

    def test_python_clients(self):
        """aws, boto3, pandas, pyarrow, pyiceberg, s3cmd and s3fs do their ordinary work."""
        self.run_scripts(SCRIPTS.keys() - CONDA_FORGE - NPM.keys())

    def test_other_clients(self):
        """DuckDB, mc, MinIO's SDK for JavaScript, rclone, restic and s5cmd do their ordinary work."""
        self.run_scripts(CONDA_FORGE | NPM)

    def test_recipes(self):
        """Each recipe of the manual stores something, with the keys of a user who has only that bucket."""
        self.assertEqual(SCRIPTS.keys() - {name for name, _, _ in recipes()}, {"boto3", "minio_js", "s3fs"})
        missing = []
        with served() as gateway:
            gateway.cluster.dfs("mkdir", "app")
            gateway.cluster.dfs(
                "user", "add", "app", "--allow", "app/:all", "--access-key", KEYS[0], data=KEYS[1].encode()
            )
            s3 = boto_client(gateway.http, KEYS)
            for name, language, text in recipes():
                try:
                    self.type(gateway, name, language, text)
                except SkipTest as reason:
                    missing.append(str(reason))
                else:
                    self.assertTrue(s3.list_objects_v2(Bucket="app", Prefix=f"{name}/")["KeyCount"], name)
        if missing:
            raise SkipTest("; ".join(missing))

    def type(self, gateway, name, language, text):
        """Run a recipe in a new home that has a folder of photos."""
        home = Path(self.mktemp()).resolve()
        (home / "photos").mkdir(parents=True)
        (home / "photos" / "a.jpg").write_bytes(b"a photo")

        environment = client_environment(gateway.http, KEYS, str(home), gateway.certificate)
        environment = {key: value for key, value in environment.items() if not key.startswith("RCLONE_")}
        environment |= {"PATH": f"{programs(name)}:{environment['PATH']}", "MC_UPDATE": "off"}
        text = text.replace("nas:9000", gateway.http.removeprefix("http://"))
        text = text.replace("YOUR-KEY", KEYS[0]).replace("YOUR-SECRET", KEYS[1])

        words = [*INTERPRETERS[language], text]
        done = subprocess.run(words, cwd=home, env=environment, capture_output=True, text=True, timeout=300)
        self.assertEqual(done.returncode, 0, f"{name}: {done.stderr[-2000:]}")
