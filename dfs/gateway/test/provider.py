"""An OpenID Connect provider on loopback that answers what a test tells it to.  browser_sso.py uses a real one."""

import json
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from dfs.client.oidc.discovery import WELL_KNOWN


class ScriptedProvider:
    """:ivar answers: by path, a document, or a function that writes the whole response.
    :ivar asked: the path, headers and form of each request.
    """

    def __init__(self, case):
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                form = dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
                provider.asked.append((self.path, self.headers, form))
                answer = provider.answers.get(self.path, {"error": "not_found"})
                if self.path == "/keys" and "application/jwk-set+json" not in self.headers["Accept"]:
                    answer = {"error": "not_acceptable"}  # as at Kubernetes
                with suppress(ConnectionError):  # the client has had enough
                    if callable(answer):
                        answer(self.wfile)
                    else:
                        status = 400 if "error" in answer else 200
                        self.wfile.write(f"HTTP/1.0 {status} -\r\n\r\n{json.dumps(answer)}".encode())

            do_POST = do_GET

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        case.addCleanup(server.server_close)
        case.addCleanup(server.shutdown)
        self.url = url = f"http://127.0.0.1:{server.server_port}"
        names = ("authorization", "token", "userinfo", "device_authorization")
        endpoints = {f"{name}_endpoint": f"{url}/{name}" for name in names}
        self.answers, self.asked = {WELL_KNOWN: {"issuer": url, "jwks_uri": f"{url}/keys", **endpoints}}, []
        self.change_key("first")

    def change_key(self, name):
        self.key, self.kid = ec.generate_private_key(ec.SECP256R1()), name
        self.public = jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True) | {"kid": name}
        self.answers["/keys"] = {"keys": ["no key", {"kty": "odd", "kid": name}, self.public]}

    def claims(self, **changes):
        """Anna's.  None leaves one out."""
        now = int(time.time())
        usual = {"iss": self.url, "aud": "dfs", "sub": "7", "iat": now, "exp": now + 600}
        claims = usual | {"preferred_username": "anna", "groups": ["staff"]} | changes
        return {name: value for name, value in claims.items() if value is not None}

    def token(self, **changes):
        return jwt.encode(self.claims(**changes), self.key, "ES256", {"kid": self.kid})
