"""The console in headless Chromium, on real processes. The tests are in browser_*.py: `make test-rest ONLY=browser`.

SCREENSHOTS=FOLDER keeps a picture of each page that a test looks at.
"""

import os
import shutil
from pathlib import Path

from playwright.sync_api import expect, sync_playwright

from dfs.test.functional.cluster import WAIT_TIMEOUT
from dfs.test.functional.served import ServeCase
from dfs.test.pieces import ROOT

FLAGS = [
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--no-proxy-server",
]  # fmt: skip
WEBSITES = "web.test"  # the only names that the browser finds; they lead to the first machine
CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
AXE = Path(ROOT, ".build/axe/node_modules/axe-core/axe.min.js")
VIOLATIONS = """async () => (await axe.run({ preload: false, resultTypes: ["violations"] })).violations
    .flatMap((rule) => rule.nodes.map((node) => `${rule.id}: ${node.html}: ${node.failureSummary}`))"""
MARKUP = '<u>a&amp; "b" 100% #1?+.html'
VIEWS = (("-phone", 360, "dark"), ("", 1200, "light"))


class BrowserCase(ServeCase):
    """:ivar page: the browser's tab.
    :ivar url: the gateway's address.
    :ivar sites: those that the browser may load from.
    """

    def setUp(self):
        if not CHROMIUM:
            self.skipTest("Chromium is not installed")
        if not AXE.exists():
            self.skipTest("axe-core is not installed")
        super().setUp()

    def open_served(self, *disks, **settings):
        """Run `dfs serve` on folders of these names, and sign in as admin."""
        self.environment.update(settings)
        served = self.serve(1, self.disks(*disks))
        self.open_console(self.gateway_url)
        return served

    def open_console(self, url):
        self.url = url
        self.open_browser(url)
        self.sign_in_link = self.document("console")["url"]
        self.page.goto(self.sign_in_link)
        self.sees("#user", "admin")

    def open_browser(self, *sites, reachable="127.*"):
        """Start the browser with an empty tab.  It finds only the addresses that match ``reachable``."""
        self.sites = [*sites, "data:"]
        playwright = sync_playwright().start()
        self.addCleanup(playwright.stop)
        names = f"--host-resolver-rules=MAP *.{WEBSITES} {self.address(1)}, MAP * ~NOTFOUND, EXCLUDE {reachable}"
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=[*FLAGS, names])
        self.addCleanup(browser.close)
        expect.set_options(timeout=1000 * WAIT_TIMEOUT)
        self.page = page = browser.new_page(viewport={"width": 1200, "height": 700})
        self.problems = problems = []
        page.on("pageerror", lambda error: problems.append(error.stack))
        page.on("console", lambda line: "Content Security" in line.text and problems.append(line.text))
        page.on("request", lambda each: each.url.startswith(tuple(self.sites)) or problems.append(each.url))
        self.addCleanup(self.look, "last")

    def sign_in_as(self, name, *rules):
        """Make a user without admin rights, with rules as `--allow` takes them, and sign in as that user."""
        login = self.document("user", "add", name, *(word for rule in rules for word in ("--allow", rule)))["login"]
        self.press("Sign out")
        self.answer("Secret key", login, "Sign in")
        self.sees("#user", name)

    def sees(self, where, text):
        expect(self.page.locator(where).last).to_contain_text(text)

    def press(self, name, role="button"):
        self.page.get_by_role(role, name=name, exact=True).last.click()

    def answer(self, label, text, verb):
        self.page.get_by_label(label).last.fill(text)
        self.press(verb)

    def drag(self, files):
        """As the desktop does it, so folders can be dropped too."""
        for name, content in files.items():
            Path(self.folder, name).parent.mkdir(parents=True, exist_ok=True)
            Path(self.folder, name).write_bytes(content)
        paths = sorted({os.path.join(self.folder, name.partition("/")[0]) for name in files})
        session = self.page.context.new_cdp_session(self.page)
        for kind in ("dragEnter", "dragOver", "drop"):
            data = {"items": [], "files": paths, "dragOperationsMask": 1}
            session.send("Input.dispatchDragEvent", {"type": kind, "x": 300, "y": 300, "data": data})

    def look(self, name):
        """The page fits a desk and a phone, and axe-core finds no violation in light or dark.

        Also, no name became markup, no script failed, and nothing was loaded from another site."""
        page = self.page
        if page.evaluate("typeof axe") == "undefined":
            page.evaluate(AXE.read_text())
        for suffix, width, scheme in VIEWS:
            page.set_viewport_size({"width": width, "height": 700})
            page.emulate_media(color_scheme=scheme)
            page.evaluate("scrollTo(0, 0), new Promise(requestAnimationFrame)")
            if folder := os.environ.get("SCREENSHOTS"):
                page.screenshot(path=f"{folder}/{name}{suffix}.png", full_page=not page.locator("dialog").count())
            self.assertLessEqual(page.evaluate("document.documentElement.scrollWidth"), width, name)
            self.problems += [f"{name}{suffix}: {each}" for each in page.evaluate(VIOLATIONS)]
        self.assertEqual(page.locator("u").count(), 0, name)
        if name == "last":  # so that one run reports the problems of all its pages
            self.assertEqual(self.problems, [])
