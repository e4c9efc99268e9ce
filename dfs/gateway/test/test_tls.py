"""Which certificates dfs takes from others, and that strict clients take its own."""

import os
import ssl
import tempfile
from datetime import UTC, datetime, timedelta
from http.client import HTTPSConnection
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import Unavailable
from dfs.client.events.sender import Posted
from dfs.client.oidc.fetch import fetch
from dfs.gateway import certificate
from dfs.gateway.notify.delivery import Webhook
from dfs.gateway.notify.test.receiver import Receiver
from dfs.protocol.security import authority
from dfs.protocol.security.ring import Ring

HOST = "127.0.0.1"


def home_made(host: str = HOST, days: int = 1) -> tuple[bytes, bytes]:
    """An authority without a key usage, and a certificate with its key that names no key of the authority."""
    signer = ec.generate_private_key(ec.SECP256R1())
    key = ec.generate_private_key(ec.SECP256R1())
    issuer = x509.Name.from_rfc4514_string("CN=home")
    subject = x509.Name.from_rfc4514_string("CN=server")
    now = datetime.now(UTC)
    begin = now - timedelta(days=9)
    root = (
        x509.CertificateBuilder(issuer, issuer, signer.public_key(), 1, begin, now + timedelta(days=9))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(signer, hashes.SHA256())
    )
    leaf = (
        x509.CertificateBuilder(issuer, subject, key.public_key(), 2, begin, now + timedelta(days=days))
        .add_extension(x509.SubjectAlternativeName([authority.name_of(host)]), critical=False)
        .sign(signer, hashes.SHA256())
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return root.public_bytes(Encoding.PEM), leaf.public_bytes(Encoding.PEM) + private


class SecureReceiver(Receiver):
    def __init__(self, case, pem):
        self.context = certificate.Certificate(lambda: pem).context
        super().__init__(case)
        self.url = f"https://{self.address}/"

    def get_request(self):
        connection, address = super().get_request()
        return self.context.wrap_socket(connection, server_side=True), address


class TlsTests(SynchronousTestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def post(self, receiver, trusted):
        """Post an event, as a gateway does whose SSL_CERT_FILE holds ``trusted``."""
        (path := self.folder / "trusted.pem").write_bytes(trusted)
        before = os.environ.get("SSL_CERT_FILE")
        os.environ["SSL_CERT_FILE"] = str(path)
        try:
            webhook = Webhook(receiver.url)
        finally:
            del os.environ["SSL_CERT_FILE"]
            if before is not None:
                os.environ["SSL_CERT_FILE"] = before
        self.addCleanup(webhook.close)
        return webhook.post([{}])

    def test_home_made_authority(self):
        """A webhook and an OpenID provider may have an authority that lacks the extensions of RFC 5280."""
        root, pem = home_made()
        receiver = SecureReceiver(self, pem)
        self.assertEqual(self.post(receiver, root), Posted(1))
        self.assertEqual(fetch(receiver.url, authority=root.decode()).status, 200)

    def test_wrong_certificates(self):
        """A certificate for another host, an expired one, and one of another authority are refused."""
        for root, pem in home_made(host="other.test"), home_made(days=-1), (home_made()[0], home_made()[1]):
            receiver = SecureReceiver(self, pem)
            self.assertIn("CERTIFICATE_VERIFY_FAILED", self.post(receiver, root).failure)
            error = self.assertRaises(Unavailable, fetch, receiver.url, authority=root.decode())
            self.assertIn("is not trusted", error.message)

    def test_strict_clients(self):
        """A client that insists on RFC 5280, as Python's does, takes both kinds of a gateway's own certificate."""
        ring = Ring.decode(bytes(32))
        issued = authority.issue(ring, "", [HOST], datetime.now(UTC)) + authority.key_of(ring, "")
        own, key = (Path(path).read_bytes() for path in certificate.self_signed(str(self.folder), [HOST]))
        for trusted, pem in (authority.authorities(ring), issued), (own, own + key):
            context = ssl.create_default_context(cadata=trusted.decode())
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            connection = HTTPSConnection(SecureReceiver(self, pem).address, context=context)
            self.addCleanup(connection.close)
            connection.request("GET", "/")
            with connection.getresponse() as response:
                self.assertEqual(response.status, 200)
