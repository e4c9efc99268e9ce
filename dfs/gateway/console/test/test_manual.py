"""The manual in the console."""

import re
import subprocess
import sys
from html.parser import HTMLParser
from urllib.parse import urljoin

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.console import manual
from dfs.gateway.console.routes import HEADERS, MANUAL
from dfs.gateway.test.simulated import GatewayCase
from dfs.manual import pages
from dfs.test.marks import slow
from dfs.test.pieces import ROOT

STATIC = ROOT / "dfs" / "gateway" / "console" / "static"
CONSOLE = "https://proxy.example/below/a/path/_console/"


class Parsed(HTMLParser):
    """The tags, attributes, ids and addresses of an HTML document."""

    def __init__(self, document):
        super().__init__()
        self.words = set()
        self.ids = set()
        self.addresses = set()
        self.feed(document)

    def handle_starttag(self, tag, attrs):
        self.words |= {tag, *(name for name, _ in attrs)}
        self.ids |= {value for name, value in attrs if name == "id"}
        self.addresses |= {value for name, value in attrs if name in ("href", "src")}


class RenderTests(SynchronousTestCase):
    @slow
    def test_every_link_leads_somewhere(self):
        """Below a proxy's path, each link of each page and of Help opens a file and a heading that are served.  No page
        has what the console's policy would block.
        """
        files = pages.files()
        parsed = {
            f"{CONSOLE}manual/{name}": Parsed(manual.render(name, path.read_text("utf-8"), files))
            for name, path in files.items()
            if path.suffix == ".md"
        }
        served = {CONSOLE, *(CONSOLE + path.name for path in STATIC.iterdir())}
        served |= {f"{CONSOLE}manual/{name}" for name in files}
        served |= {f"{address}#{each}" for address, page in parsed.items() for each in page.ids}

        for address, page in parsed.items():
            local = {urljoin(address, each) for each in page.addresses if not re.match(r"https?:|data:", each)}
            self.assertEqual(local - served, set(), address)
            self.assertEqual(page.words & {"script", "style"}, set(), address)
        helped = re.findall(r'"([\w-]+\.md)"', (STATIC / "help.js").read_text("utf-8"))
        self.assertIn("index.md", helped)
        self.assertEqual([name for name in helped if f"doc/{name}" not in files], [])

    def test_markup(self):
        """HTML in a page stays text, a link to a source file keeps its text, and numbers stay right-aligned."""
        text = "# T\n\n<b>x</b> [code](../dfs/x.py) [web](https://x.example/a)\n\n| n |\n|--:|\n| 1 |\n"
        document = manual.render("doc/t.md", text, ())
        self.assertIn('<p>&lt;b&gt;x&lt;/b&gt; code <a href="https://x.example/a">web</a></p>', document)
        self.assertIn('<td class="number">1</td>', document)

    @slow
    def test_renderer_is_not_imported(self):
        """A gateway does not import the Markdown library at its start."""
        script = "import sys, dfs.gateway.console.routes; sys.exit('markdown_it' in sys.modules)"
        subprocess.run([sys.executable, "-c", script], check=True, cwd=ROOT)


class ServeTests(GatewayCase):
    def test_without_login(self):
        """Anyone is led to the index, gets pages and pictures under the console's policy, and gets no other file."""
        path = MANUAL.rstrip("/")
        while (answer := self.ask("GET", path)).status == 302:
            path = urljoin(path, answer.getheader("Location"))
        self.assertIn(b">The dfs manual</h1>", answer.content)
        self.assertEqual(answer.getheader("Content-Type"), "text/html; charset=utf-8")
        self.assertEqual(answer.getheader("Content-Security-Policy"), HEADERS["Content-Security-Policy"])

        picture = self.ask("GET", f"{MANUAL}doc/img/console-files.png")
        self.assertEqual((picture.getheader("Content-Type"), picture.content[:4]), ("image/png", b"\x89PNG"))
        for name in ("doc/nothing.md", "doc", "README.md", "doc/../pyproject.toml", "doc/%2e%2e/README.md", "doc/%00"):
            self.assertEqual(self.ask("GET", MANUAL + name).status, 404, name)

    def test_rendered_once(self):
        """Asking again costs no second rendering."""
        first = self.ask("GET", f"{MANUAL}doc/grow.md").content
        self.patch(manual, "render", None)
        self.assertEqual(self.ask("GET", f"{MANUAL}doc/grow.md").content, first)
