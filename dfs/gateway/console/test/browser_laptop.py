"""The way into the console from another computer: `dfs serve` and Chromium run in two network namespaces."""

import hashlib
import re
import ssl
from urllib.parse import urlsplit

from playwright.sync_api import Error, expect

from bench.lab.case import Laboratory
from bench.lab.network import address
from dfs.gateway.console.test.chromium import BrowserCase

SERVER = 1
SCREENS = ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY")


class LaptopTests(BrowserCase, Laboratory):
    def serve_without_screen(self, *flags):
        """Serve on one host, and open a browser on another."""
        self.make_hosts()
        self.environment = {name: value for name, value in self.environment.items() if name not in SCREENS}
        (self.dir,) = self.disks("disk")
        self.serving(self.start(["--address", address(SERVER), "--any-folder", *flags, self.dir], self.on(SERVER)))
        self.plain = f"http://{address(SERVER)}:9000"
        self.open_browser(self.plain, f"https://{address(SERVER)}:9443", reachable=address(SERVER))

    def on_server(self, *words):
        done = self.execute([*self.on(SERVER), *self.command(*words, "--dir", self.dir)], b"")
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.decode(), done.stderr.decode()

    def go_past_warning(self):
        self.page.click("#details-button")
        self.page.click("#proceed-link")

    def test_printed_link(self):
        """The one link of `dfs console` signs the laptop in by HTTPS, past a warning that the command has foretold."""
        self.serve_without_screen()
        printed, notes = self.on_server("console")
        (link,) = printed.splitlines()
        self.assertRegex(link, r"^https://")
        self.assertNotIn(self.plain, notes)

        with self.assertRaisesRegex(Error, "ERR_CERT_AUTHORITY_INVALID"):
            self.page.goto(link)
        shown = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((urlsplit(link).hostname, urlsplit(link).port)))
        self.assertRegex(notes, rf"(?s)will warn.*\n  {hashlib.sha256(shown).hexdigest()}\n")
        self.go_past_warning()
        self.sees("#user", "admin")

    def test_sign_in_page(self):
        """At the plain address the page asks for no secret.  It leads to HTTPS, and on to the page that was meant."""
        self.serve_without_screen()
        login = re.search(r"login1:\S+", self.on_server("user", "add", "anna", "--allow", "box/:all")[0])[0]
        self.page.goto(f"{self.plain}/_console/#/deleted")
        self.sees("main", "Continue with HTTPS")
        expect(self.page.get_by_label("Secret key")).to_be_hidden()
        expect(self.page.locator("main")).not_to_contain_text("--https")
        self.look("sign-in-plain")

        self.press("Continue with HTTPS", "link")
        self.go_past_warning()
        self.answer("Secret key", login, "Sign in")
        self.sees("#user", "anna")
        self.assertEqual(self.page.url, f"https://{address(SERVER)}:9443/_console/#/deleted")

    def test_both_schemes(self):
        """After a sign-in by HTTPS one by HTTP works too.  Signing out by HTTPS does not fall back to that session."""
        self.serve_without_screen()
        login = re.search(r"login1:\S+", self.on_server("user", "add", "anna", "--allow", "box/:all")[0])[0]
        link = self.on_server("console")[0].strip()
        with self.assertRaisesRegex(Error, "ERR_CERT_AUTHORITY_INVALID"):
            self.page.goto(link)
        self.go_past_warning()
        self.sees("#user", "admin")

        self.page.goto(f"{self.plain}/_console/")
        self.page.get_by_text("Sign in without encryption").click()
        self.page.route("**/api/session?", lambda route: route.fulfill(status=401), times=1)  # as without the cookie
        self.answer("Secret key", login, "Sign in")
        self.sees("main", "Allow cookies for this site")
        self.answer("Secret key", login, "Sign in")
        self.sees("#user", "anna")

        self.page.goto(link.partition("#")[0])
        self.sees("#user", "admin")
        self.press("Sign out")
        self.sees("main", "Or use the key that you were given")

    def test_https_off(self):
        """Without HTTPS the command shows a tunnel, and the page says what to turn on.  A key works on request."""
        self.serve_without_screen("--https", "off")
        login = re.search(r"login1:\S+", self.on_server("user", "add", "anna", "--allow", "box/:all")[0])[0]
        self.assertRegex(self.on_server("console")[1], r"ssh -N -L 9000:[\d.]+:9000 ")

        self.page.goto(f"{self.plain}/_console/")
        self.sees("main", "--https 9443")
        self.page.get_by_text("Sign in without encryption").click()
        self.look("sign-in-no-https")
        self.answer("Secret key", login, "Sign in")
        self.sees("#user", "anna")
