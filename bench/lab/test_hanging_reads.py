"""A disk whose reads hang, under `dfs serve`.  A frozen file system holds only writes, so this one is emulated."""

import os
import signal

from bench.lab.case import LabCase
from bench.lab.network import address
from dfs.test.functional.served import is_ready

NAMES = [str(number) for number in range(24)]


class HangingReadTests(LabCase):
    def test_killed_gateway(self):
        """It cannot end while one of its threads hangs in a disk, but a successor gets its port."""
        disk, content, url = self.spinning_disk("hanging"), os.urandom(4 << 20), f"http://{address(1)}:9000"
        disk.set(0, 0)
        self.dir, *others = self.drives("a", "b", "c", size="1500m")
        served = self.serving(self.start([self.dir, *others, str(disk.path)], self.on(1)))
        self.until(lambda: len(self.seats()) == 3, "three members", 120)
        keys = self.document("login", "--s3", data=b"")
        s3 = self.s3(url, keys, send_timeout=30)
        s3.create_bucket(Bucket="box")
        for name in NAMES:
            s3.put_object(Bucket="box", Key=name, Body=content)

        def read(names):
            client = self.s3(url, keys, send_timeout=30)
            self.assertTrue(all(client.get_object(Bucket="box", Key=name)["Body"].read() == content for name in names))

        disk.drop_cache()
        with disk.hanging():
            read(NAMES)
            os.kill(served.pid_of("gateway"), signal.SIGKILL)
            self.until(lambda: "killed while it waited for a disk" in served.errors, "the end of the gateway")
            self.until(lambda: is_ready(address(1), 9000), "another gateway")
            read(NAMES[:4])
