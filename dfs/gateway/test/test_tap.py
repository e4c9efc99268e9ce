"""What ``twistd dfs-s3`` checks before it starts."""

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway import tap
from dfs.gateway.certificate import self_signed
from dfs.gateway.tap import Options
from dfs.gateway.test.test_certificate import handshake

HTTPS = "--https=tcp:0:interface=127.0.0.1"


class OptionsTests(SynchronousTestCase):
    def setUp(self):
        self.folder = Path(self.mktemp()).absolute()
        self.certificate, self.key = map(Path, self_signed(self.folder, ["localhost"]))
        self.key_file = self.folder / "cluster.key"
        self.key_file.touch(0o600)
        self.key_file.write_text(os.urandom(32).hex())

    def parse(self, *words):
        options = Options()
        options.parseOptions(["--meta=127.0.0.1:1", f"--key-file={self.key_file}", *words])
        return options

    def test_certificate_is_kept(self):
        """Clients go on trusting it after a restart; only its owner reads its key; HTTPS alone opens no plain port."""
        first = self.certificate.read_bytes()
        self.assertEqual(self.parse(HTTPS, f"--data={self.folder}").config.listen, "")
        self.assertEqual((self.certificate.read_bytes(), self.key.stat().st_mode & 0o777), (first, 0o600))

    def test_authority_in_data(self):
        """With the cluster's key, the file that clients are given is the authority, once the old one is deleted."""
        self.certificate.unlink()
        for _ in range(2):
            served = self.parse(HTTPS, f"--data={self.folder}").certificate
            self.assertIn("dfs cluster", str(handshake(served, self.certificate.read_bytes(), "localhost")["issuer"]))

    def test_certificate_with_ipv6(self):
        """A gateway that serves IPv6 too shows the certificate that clients have pinned before."""
        self.patch(tap, "check_port_free", lambda _: None)
        self.patch(tap, "default_state_folder", lambda: str(self.folder))
        places = (f"--https=tcp{each}" for each in (":9443:interface=0.0.0.0", r"6:9443:interface=\:\:"))
        self.assertEqual(len({self.parse(place, "--advertise=nas").certificate.pem for place in places}), 1)

    def test_certificate_saved_on_windows(self):
        """Key and certificate may share a file, in UTF-16 with CRLF."""
        self.certificate.write_text(self.key.read_text() + self.certificate.read_text(), "utf-16", newline="\r\n")
        self.assertIsNotNone(self.parse(HTTPS, f"--cert={self.certificate}").certificate)

    def test_mistakes(self):
        """Each ends the start with a sentence."""
        other_key = self_signed(self.folder / "other", ["localhost"])[1]
        for sentence, *words in [
            ("add --https", "--listen=tcp:0:interface=127.0.0.1", f"--cert={self.certificate}"),
            ("cannot read", HTTPS, "--cert=missing"),
            ("its key", HTTPS, f"--cert={self.certificate}", f"--cert-key={other_key}"),
            ("write it as in tcp:", "--listen=9000"),
            ("not a host name", "--domain=http://s3.test"),
            ("--external-url s3.test", "--external-url=s3.test"),
            ("not a host name", "--advertise=http://nas"),
            ("--key-file", "--key-file=missing"),
        ]:
            self.assertIn(sentence, str(self.assertRaises(SystemExit, self.parse, *words)))
