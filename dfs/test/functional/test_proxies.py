"""`dfs serve` behind Caddy, nginx, Traefik and HAProxy, each configured as doc/proxy.md says."""

import contextlib
import json
import ssl
from http.client import HTTPSConnection
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.gateway.certificate import self_signed
from dfs.gateway.test.clients import client_environment, run_script
from dfs.test.functional.served import ServeCase
from dfs.test.harness import proxies
from dfs.test.harness.processes import TIMEOUT

PROXY = "127.0.0.1"  # from which Linux connects to any address of loopback
INSIDE = "127.0.0.2"
OUTSIDE = "127.0.0.3"
POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::intranet/*",
            "Condition": {"IpAddress": {"aws:SourceIp": [PROXY, INSIDE]}, "Bool": {"aws:SecureTransport": "true"}},
        }
    ],
}


class ProxyTests(ServeCase):
    def test_proxies(self):
        """Through each, boto3 and rclone do their work, a policy sees the client, and the console's link is right."""
        self.serve_new(1, "--trusted-proxy", PROXY)
        self.keys = self.admin_keys()
        s3 = self.s3(self.gateway_url)
        s3.create_bucket(Bucket="intranet")
        s3.put_object(Bucket="intranet", Key="a//b", Body=b"salaries")
        s3.put_bucket_policy(Bucket="intranet", Policy=json.dumps(POLICY))

        missing = [program for program in proxies.ARGUMENTS if not proxies.find(program)]
        for number, program in enumerate(proxies.ARGUMENTS, 2):
            if program not in missing:
                proxy = self.start_proxy(program, self.address(number))
                self.check_policy()
                self.check_console()
                for client in ("boto3", "rclone"):
                    run_script(client, client_environment(self.url, self.keys, self.folder, self.site.certificate))
                proxy.process.terminate()
        if missing:
            raise SkipTest(f"install {' and '.join(missing)}: make setup-system")

    def start_proxy(self, program, host):
        folder = Path(self.folder, program)
        folder.mkdir()
        self.site = proxies.Site(folder, host, f"{self.address(1)}:9000", *self_signed(str(folder), [host]))
        self.url = f"https://{host}:{proxies.PORT}"
        command = [proxies.find(program), *proxies.ARGUMENTS[program](self.site)]
        proxy = self.spawn_logged(program, command, env=proxies.environment(self.site))

        def answers():
            self.assertIsNone(proxy.process.poll(), proxy.out + proxy.errors)
            with contextlib.suppress(OSError):
                return self.ask("GET", "/health").status == 200

        self.until(answers, program)
        self.assertEqual(self.ask("OPTIONS", "/").status, 200)  # HAProxy's check, which may not have run yet
        return proxy

    def ask(self, method, path, document=None, headers=(), source=INSIDE):
        """The proxy's answer, with its body as ``content``."""
        context = ssl.create_default_context(cafile=self.site.certificate)
        options = {"timeout": TIMEOUT, "source_address": (source, 0), "context": context}
        with contextlib.closing(HTTPSConnection(self.site.host, proxies.PORT, **options)) as connection:
            connection.request(method, path, document and json.dumps(document), dict(headers))
            answer = connection.getresponse()
            answer.content = answer.read()
        return answer

    def check_policy(self):
        """A visitor from outside passes neither by the proxy's address, nor by one that it claims."""
        self.assertEqual(self.ask("GET", "/intranet/a//b").content, b"salaries", self.site.folder)
        for claim in ({}, {"X-Forwarded-For": INSIDE}):
            answer = self.ask("GET", "/intranet/a//b", headers=claim, source=OUTSIDE)
            self.assertEqual(answer.status, 403, self.site.folder)

    def check_console(self):
        self.assertIn(b">Behind a proxy</h1>", self.ask("GET", "/_console/manual/doc/proxy.md").content)

        given = {"key": self.keys[0], "secret": self.keys[1]}
        login = self.ask("POST", "/_console/api/login", given, {"X-Dfs-Token": "none"})
        session = json.loads(login.content)
        self.assertEqual(session["endpoint"], self.url)
        self.assertIn("; Secure", login.getheader("Set-Cookie"))

        headers = {"Cookie": login.getheader("Set-Cookie").partition(";")[0], "X-Dfs-Token": session["token"]}
        shared = self.ask("POST", "/_console/api/share", {"name": "intranet/a//b", "seconds": 600}, headers)
        link = json.loads(shared.content)["link"]
        self.assertEqual(link.partition("/_share/")[0], self.url)
        self.assertEqual(self.ask("GET", link.removeprefix(self.url)).content, b"salaries")
