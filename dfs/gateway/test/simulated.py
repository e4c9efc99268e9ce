"""A gateway on a simulated cluster.  boto3 and hand-made requests reach it in memory."""

import io
import json
import tempfile
import time
from functools import partial
from http.client import HTTPResponse
from types import SimpleNamespace

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.s3_formats import lifecycle as client_lifecycle
from dfs.gateway import services
from dfs.gateway.console.routes import API
from dfs.gateway.s3 import lifecycle
from dfs.gateway.server import Gateway
from dfs.gateway.services import GatewayConfig
from dfs.gateway.test.clients import REGION, boto_client
from dfs.gateway.test.test_http import Socket
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World

URL = "http://127.0.0.1:1"  # never connected to
MIN_MEMORY = 128 << 20
BOX = {"Bucket": "box"}


def outcome(call, **arguments):
    """The error code of a call on the bucket, "" for none."""
    try:
        call(**BOX | arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


class GatewayCase(SynchronousTestCase):
    """``s3`` is admin's boto3 client, ``fs`` the gateway's own client; the bucket ``box`` exists."""

    settings = ClusterSettings(meta_nodes=1, keep_deleted=600.0)
    options = {}

    def setUp(self):
        self.cluster = cluster = SimulatedCluster(World(1), self.settings)
        host = cluster.world.host("gateway")
        if self.settings.short_circuit:
            cluster.machine.add(host)
            self.patch(services, "connect", partial(services.connect, disk=host.disk))
        host.wall_offset = time.time() - host.wall_time()  # boto3 signs with the real time
        for member in cluster.meta.values():  # before the start, or health would report a clock that has jumped
            member.host.wall_offset = host.wall_offset
        cluster.start()
        cluster.run(cluster.wait_ready())
        self.meta = cluster.leader().host
        options = {"spool": (tempfile.gettempdir(),), **self.options}
        self.gateway = Gateway(GatewayConfig((cluster.meta_addresses,), cluster.login, **options), host.runtime)
        self.fs = cluster.run(self.gateway.services.client())
        self.keys = cluster.login.access_key_id, cluster.login.secret_access_key
        self.s3 = self.boto(self.keys)
        self.s3.create_bucket(**BOX)

    def pass_hours(self, hours):
        """For lifecycle rules that are put from now on, an hour has two seconds.  They count in cluster time, which no
        wall clock can move."""
        for module in (lifecycle, client_lifecycle):
            self.patch(module, "DAY_MS", 48_000)
        self.cluster.world.clock.advance(2 * hours)

    def boto(self, keys, **options):
        def send(request, **_):
            body = request.body.read() if hasattr(request.body, "read") else request.body or b""
            body = body.encode() if isinstance(body, str) else body
            answer = self.ask(request.method, request.url, body, request.headers)
            raw = io.BytesIO(answer.content)
            raw.stream = lambda: [answer.content]
            return AWSResponse(URL, answer.status, answer.getheaders(), raw)

        client = boto_client(URL, keys, **options)
        client.meta.events.register("before-send", send)
        return client

    def user(self, name, *rules):
        """The keys of a new user."""
        login = self.cluster.run(self.fs.users.add(name, rules))
        return login.access_key_id, login.secret_access_key

    def signed(self, method, path, headers=(), keys=None):
        """These headers, and those of a signature."""
        request = AWSRequest(method, URL + path, {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD", **dict(headers)})
        SigV4Auth(Credentials(*keys or self.keys), "s3", REGION).add_auth(request)
        return dict(request.headers)

    def begin(self, method, url, body=b"", headers=(), room=Socket.room):
        """Send a request, with Content-Length if it has a body; its socket."""
        length = {"Content-Length": str(len(body))} if body else {}
        headers = {**length, "Host": URL.removeprefix("http://"), **dict(headers), "Connection": "close"}
        lines = [f"{method} {url.removeprefix(URL)} HTTP/1.1"]
        lines += [f"{name}: {text.decode() if isinstance(text, bytes) else text}" for name, text in headers.items()]
        socket = Socket(lenient=True)
        socket.room, socket.protocol = room, self.gateway.services.http.factory(None).buildProtocol(None)
        socket.protocol.makeConnection(socket)
        socket.protocol.dataReceived("\r\n".join([*lines, "", ""]).encode() + body)
        return socket

    def answer(self, socket, method="GET"):
        """Wait for it.  Its body is ``content``."""
        self.cluster.run(self.cluster.until(lambda: not socket.connected, 90, "an answer"))
        answer = HTTPResponse(SimpleNamespace(makefile=lambda mode: io.BytesIO(socket.value())), method=method)
        answer.begin()
        answer.content = answer.read()
        return answer

    def ask(self, method, url, body=b"", headers=()):
        return self.answer(self.begin(method, url, body, headers), method)

    def console(self, keys, page=()):
        """A function that calls the console in the session of these keys.  Each request has the headers ``page``."""
        given = json.dumps({"key": keys[0], "secret": keys[1]}).encode()
        login = self.ask("POST", API + "login", given, {"X-Dfs-Token": "x"} | dict(page))
        session = {"Cookie": login.getheader("Set-Cookie"), "X-Dfs-Token": json.loads(login.content)["token"]}

        def call(route, document=None, headers=()):
            method, path = route.split()
            body = json.dumps(document).encode() if document else b""
            return self.ask(method, API + path, body, session | dict(page) | dict(headers))

        return call

    def get(self, key, **arguments):
        return self.s3.get_object(**BOX, Key=key, **arguments)["Body"].read()
