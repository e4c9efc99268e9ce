"""Certificates, judged by real handshakes in memory."""

import contextlib
import os
import shutil
import ssl
import time
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.certificate import Certificate, Issuer, from_files, self_signed
from dfs.gateway.server import Gateway
from dfs.gateway.test.simulated import GatewayCase
from dfs.protocol.messages import ProblemKind
from dfs.protocol.security.authority import authorities
from dfs.protocol.security.ring import ClusterKey, Ring
from dfs.test.marks import slow

DAY = 86400


def handshake(certificate, trusted, host="10.1.2.3"):
    """The certificate that a strict client is shown. Raises SSLCertVerificationError."""
    context = ssl.create_default_context(cadata=trusted.decode())
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(down, up, server_hostname=host)
    server = certificate.context.wrap_bio(up, down, server_side=True)
    for side in (client, server, client, server):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return client.getpeercert()


class CertificateTests(SynchronousTestCase):
    def setUp(self):
        self.folder = Path(self.mktemp()).absolute()
        self.folder.mkdir()
        self.ring, self.now = Ring.decode(os.urandom(32)), time.time()

    def issued(self, named=("10.1.2.3",), found=("nas",)):
        self.write(self.ring)
        return Certificate(Issuer(str(self.folder / "key"), named, found, lambda: self.now, str(self.folder / "state")))

    def write(self, ring):
        (self.folder / "key").write_text(ring.encode().hex())

    def test_one_authority(self):
        """All gateways of a cluster pass under their own names only, for at most 825 days, and for no other cluster."""
        trusted = authorities(self.ring)
        for certificate in (self.issued(), self.issued()):
            shown = handshake(certificate, trusted, "nas")
            life = ssl.cert_time_to_seconds(shown["notAfter"]) - ssl.cert_time_to_seconds(shown["notBefore"])
            self.assertLessEqual(life, 825 * DAY)
        self.assertRaises(ssl.SSLCertVerificationError, handshake, certificate, trusted, "other")
        stranger = authorities(Ring.decode(os.urandom(32)))
        self.assertRaises(ssl.SSLCertVerificationError, handshake, certificate, stranger)

    def test_renewal(self):
        """One that was made long ago, or while the clock was far ahead, is replaced; a fresh one is kept."""
        trusted = authorities(self.ring)
        for days in (-400, 30):
            shutil.rmtree(self.folder / "state", ignore_errors=True)
            self.now = time.time() + days * DAY
            certificate = self.issued()
            self.assertRaises(ssl.SSLCertVerificationError, handshake, certificate, trusted)
            self.now = time.time()
            certificate.refresh()
            shown = handshake(certificate, trusted)
            self.now += 100 * DAY
            certificate.refresh()
            self.assertEqual(handshake(certificate, trusted), shown)

    def test_restart(self):
        """A restart keeps the certificate, though an interface came up or a neighbour ran.  No key is stored."""
        trusted = authorities(self.ring)
        shown = handshake(self.issued(), trusted)
        handshake(self.issued(named=["10.1.2.4"]), trusted, "10.1.2.4")
        self.now += 100 * DAY
        self.assertEqual(handshake(self.issued(found=["nas", "172.17.0.1"]), trusted), shown)
        self.assertFalse(any(b"KEY-----" in path.read_bytes() for path in self.folder.glob("state/*/*")))

    def test_wrong_clock(self):
        """The certificate that clients have pinned is shown again when the clock is right again."""
        trusted, right = authorities(self.ring), self.now
        shown = handshake(self.issued(), trusted)
        for days in (-15_000, -10, 300, 18_000):
            self.now = right + days * DAY
            self.issued()
        self.now = right + DAY
        self.assertEqual(handshake(self.issued(), trusted), shown)

    @slow
    def test_stored_one_is_unusable(self):
        """One that is damaged anywhere is replaced, and a folder that cannot be written stops nothing."""
        trusted = authorities(self.ring)
        self.issued()
        (path,) = self.folder.glob("state/*/*")
        good = path.read_bytes()
        for at in range(0, len(good), 5):
            path.write_bytes(good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :])
            handshake(self.issued(), trusted)
        shutil.rmtree(self.folder / "state")
        (self.folder / "state").touch()
        handshake(self.issued(), trusted)

    def test_rotation(self):
        """The old authority signs until its key is retired, and clients can fetch the new one before that."""
        certificate, new = self.issued(), ClusterKey(1, os.urandom(32))
        both = Ring(self.ring.cluster, 2, 1, (*self.ring.keys, new))
        self.write(both)
        certificate.refresh()
        handshake(certificate, authorities(self.ring))
        self.write(Ring(self.ring.cluster, 3, 1, (new,)))
        certificate.refresh()
        handshake(certificate, authorities(both))
        self.assertRaises(ssl.SSLCertVerificationError, handshake, certificate, authorities(self.ring))

    def test_files_are_read_again(self):
        """The operator's new certificate is used once its key is there too; until then the former one serves."""
        old, new = (list(map(Path, self_signed(self.folder / name, [name]))) for name in ("old", "new"))
        certificate, trusted = from_files(*old), old[0].read_bytes() + new[0].read_bytes()
        for target, source, host in zip(old, new, ("old", "new"), strict=True):
            target.write_bytes(source.read_bytes())
            certificate.refresh()
            self.assertEqual(handshake(certificate, trusted, host)["subjectAltName"], (("DNS", host),))

    def test_dates_of_files(self):
        """A file that has expired or is not valid yet is a problem, and does not replace a good certificate."""
        path, trusted = self.folder / "both.pem", authorities(self.ring)
        path.write_bytes(self.issued().pem)
        certificate = from_files(path, path)
        shown = handshake(certificate, trusted)
        for days, words in ((30, "is not valid before"), (-1000, "expired on")):
            shutil.rmtree(self.folder / "state")
            self.now = time.time() + days * DAY
            path.write_bytes(self.issued().pem)
            for each in (certificate, from_files(path, path)):
                each.refresh()
                each.refresh()
                self.assertIn(f"{path} {words}", each.problem)
            self.assertEqual(handshake(certificate, trusted), shown)


class StatusTests(GatewayCase):
    def problems(self):
        """What status says of certificates after the gateway's next check and report."""
        self.certificate.refresh()
        self.cluster.run(self.reporter._report())
        problems = self.cluster.run(self.fs.monitor.health()).problems
        return [each.summary for each in problems if each.kind is ProblemKind.CERTIFICATE]

    def test_unusable_renewal(self):
        """A renewal that stays unusable is a problem until it is mended.  One that is only half written is none."""
        folder = Path(self.mktemp()).absolute()
        old, new = (list(map(Path, self_signed(folder / name, [name]))) for name in ("old", "new"))
        self.certificate = from_files(*old)
        self.reporter = Gateway(self.gateway.services.config, self.gateway.services.runtime, self.certificate)._reporter
        self.reporter.name = "nas:9000"

        old[0].write_bytes(new[0].read_bytes())
        self.assertEqual(self.problems(), [])
        self.assertIn(f"{old[1]} its key", *self.problems())
        old[1].unlink()
        self.assertIn(f"cannot read {old[1]}", *self.problems())
        old[1].write_bytes(new[1].read_bytes())
        self.assertEqual(self.problems(), [])
