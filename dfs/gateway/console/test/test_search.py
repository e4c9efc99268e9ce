"""The console's search, on a simulated cluster: what it finds, for whom, and how much one request does."""

from dfs.gateway.console import search
from dfs.gateway.console.test.test_files import ConsoleCase
from dfs.protocol.messages import Right


class SearchTests(ConsoleCase):
    def pieces(self, text, folder="box/", **arguments):
        """Follow the cursor to the end, and return each answer."""
        answers = []
        after = ""
        while not answers or after:
            answers.append(self.call("GET find", folder=folder, text=text, after=after, **arguments))
            after = answers[-1]["after"]
        return answers

    def found(self, text, **arguments):
        return [entry["name"] for piece in self.pieces(text, **arguments) for entry in piece["entries"]]

    def test_part_of_a_name(self):
        """Files and folders match at any depth, whatever the case or the form of an accent.  No sign is a wildcard."""
        cafe = "box/2025/Cafe\u0301 100%.txt"
        self.store("box/2024/Tax/a.pdf", "box/2024/Tax/b.pdf", "box/2025/old/syntax.md", cafe, "other/tax")
        self.cluster.run(self.fs.folders.make("box/taxi"))
        for text, expected in (
            ("TAX", ["box/2024/Tax/", "box/2025/old/syntax.md", "box/taxi/"]),
            ("tax/", ["box/2024/Tax/"]),
            ("tax/b", ["box/2024/Tax/b.pdf"]),
            (" caf\u00e9 ", [cafe]),
            ("0%.", [cafe]),
            ("*", []),
            ("box", []),
        ):
            self.assertEqual(self.found(text), expected, text)
        self.assertEqual(self.found("tax", folder="box/2025"), ["box/2025/old/syntax.md"])
        self.assertIn("other/tax", self.found("tax", folder=""))

    def test_bounded(self):
        """A request ends after so many names, matches or seconds.  The pieces have each match once."""
        self.store(*(f"box/hit/{number:02}-hit" for number in range(12)))
        expected = ["box/hit/", *(f"box/hit/{number:02}-hit" for number in range(12))]
        self.patch(search, "PAGE_SIZE", 3)
        for bound, value, most in (("MAX_PAGES", 2, 6), ("ENOUGH_MATCHES", 2, 2), ("ENOUGH_SECONDS", 0.0, 3)):
            patch = self.patch(search, bound, value)
            self.assertEqual(max(piece["searched"] for piece in self.pieces("hit")), most, bound)
            self.assertEqual(self.found("hit"), expected, bound)
            patch.restore()

    def test_rights(self):
        """A user finds, and has counted, only what they may list.  The cursor tells no other name."""
        self.store("box/anna/plan", "box/ben/plan", "box/plan")
        self.patch(search, "ENOUGH_MATCHES", 1)
        anna = self.user_with(Right.LIST, "box/anna/")
        for folder in ("", "box/"):
            pieces = self.pieces("plan", folder, by=anna)
            self.assertEqual(self.found("plan", folder=folder, by=anna), ["box/anna/plan"])
            self.assertEqual(sum(piece["searched"] for piece in pieces), 1)
            self.assertEqual({piece["after"] for piece in pieces}, {"box/anna/plan", ""})
        self.call("GET find", 403, anna, folder="box/ben/", text="plan")
        self.call("GET find", 403, self.user_with(Right.READ), folder="box/", text="plan")

    def test_past(self):
        """At a moment it finds what was there then."""
        self.store("box/deep/gone")
        moment = self.moment()
        self.delete("box/deep/gone")
        self.assertEqual((self.found("gone"), self.found("gone", moment=moment)), ([], ["box/deep/gone"]))

    def test_bad_text(self):
        """A text that is empty or too long is refused with a sentence."""
        for text in ("", " ", "/", "x" * 1025):
            self.assertIn(b"Type a part of a name", self.call("GET find", 400, folder="box/", text=text))
