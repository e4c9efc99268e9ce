"""Lifecycle rules at work: boto3 speaks, in memory, to a gateway on a simulated cluster."""

import io
import time
from http.client import HTTPResponse
from types import SimpleNamespace

from botocore.awsrequest import AWSResponse
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.server import Gateway
from dfs.gateway.services import GatewayConfig
from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.test_http import Socket
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World

URL = "http://127.0.0.1:1"  # never connected to
BOX = {"Bucket": "box"}
HOUR = 3600


class LifecycleTests(SynchronousTestCase):
    def setUp(self):
        self.cluster = cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1, upload_ttl=1000 * HOUR))
        cluster.start()
        cluster.run(cluster.wait_ready())
        host = cluster.world.host("gateway")
        self.meta = cluster.leader().host
        host.wall_offset = self.meta.wall_offset = time.time() - host.wall_time()  # boto3 signs with the real time
        self.gateway = Gateway(GatewayConfig((cluster.meta_addresses,), cluster.login), host.runtime)
        self.s3 = boto_client(URL, (cluster.login.access_key_id, cluster.login.secret_access_key))
        self.s3.meta.events.register("before-send", self.send)

    def send(self, request, **_):
        headers = {**request.headers, "Host": URL.removeprefix("http://"), "Connection": "close"}
        lines = [f"{request.method} {request.url.removeprefix(URL)} HTTP/1.1"]
        lines += [f"{name}: {text.decode() if isinstance(text, bytes) else text}" for name, text in headers.items()]
        body = request.body.read() if hasattr(request.body, "read") else request.body or b""
        socket = Socket(lenient=True)
        socket.protocol = self.gateway.services.http.factory(None).buildProtocol(None)
        socket.protocol.makeConnection(socket)
        socket.protocol.dataReceived("\r\n".join([*lines, "", ""]).encode() + body)
        self.cluster.run(self.cluster.until(lambda: not socket.connected, 30, "an answer"))
        answer = HTTPResponse(SimpleNamespace(makefile=lambda mode: io.BytesIO(socket.value())))
        answer.begin()
        return AWSResponse(URL, answer.status, answer.getheaders(), SimpleNamespace(stream=lambda: [answer.read()]))

    def test_old_files_and_uploads_go(self):
        """Each goes after its own number of days; what is younger, elsewhere or under a disabled rule stays."""
        s3, meta, end = self.s3, self.meta, self.meta.wall_offset + 49 * HOUR
        s3.create_bucket(**BOX)
        for key, hours in {"logs/49h": 49, "off/49h": 49, "other/49h": 49, "logs/47h": 47, "logs/23h": 23}.items():
            meta.wall_offset = end - hours * HOUR
            s3.put_object(**BOX, Key=key, Body=b"file")
            upload = s3.create_multipart_upload(**BOX, Key=key)["UploadId"]
            s3.upload_part(**BOX, Key=key, UploadId=upload, PartNumber=1, Body=b"part")
        meta.wall_offset = end
        ages = {"Expiration": {"Days": 2}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}
        rules = [
            {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, **ages},
            {"Status": "Disabled", "Filter": {"Prefix": "off/"}, **ages},
        ]
        s3.put_bucket_lifecycle_configuration(**BOX, LifecycleConfiguration={"Rules": rules})
        self.cluster.world.clock.advance(30)
        files, uploads = s3.list_objects_v2(**BOX)["Contents"], s3.list_multipart_uploads(**BOX)["Uploads"]
        self.assertEqual([each["Key"] for each in files], ["logs/23h", "logs/47h", "off/49h", "other/49h"])
        self.assertEqual([each["Key"] for each in uploads], ["logs/23h", "off/49h", "other/49h"])
