"""The scripts of dfs/gateway/test/clients on a real cluster, each over HTTP and HTTPS."""

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.s3.setup import served
from dfs.gateway.test.clients import SCRIPTS, run_script
from dfs.gateway.test.clients.installed import CONDA_FORGE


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
        self.run_scripts(SCRIPTS.keys() - CONDA_FORGE)

    def test_other_clients(self):
        """DuckDB, mc, rclone, restic and s5cmd do their ordinary work."""
        self.run_scripts(CONDA_FORGE)
