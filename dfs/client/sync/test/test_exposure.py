"""Whether a folder is more public than a bucket was."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.iam.public import exact_public
from dfs.client.sync.exposure import Exposure
from dfs.gateway.test.attempts import policy, statement
from dfs.protocol.messages.public import Public, PublicBlock


def public(*allowed, denied="", action="GetObject", block=0):
    statements = [statement(action, *allowed, Principal="*")]
    if denied:
        statements.append(statement(action, denied, effect="Deny", Principal="*"))
    return Public(exact_public(policy(*statements).encode(), allowed[0].partition("/")[0]), block=block)


class ExposureTests(SynchronousTestCase):
    def test_cases(self):
        """Only what the bucket a/ has surely opened may be open below the prefix."""
        for before, after, prefix, is_more in (
            (Public(), Public(), "b/", False),
            (Public(), public("b/*"), "b/", True),
            (Public(), public("b/*"), "b/below/", True),
            (Public(), public("b/other/*"), "b/below/", False),
            (Public(), public("b/*", block=PublicBlock.POLICIES), "b/", False),
            (public("a/*"), public("b/*"), "b/", False),
            (public("a/*"), public("b/*.jpg"), "b/", False),
            (public("a/*"), public("b/*", action="PutObject"), "b/", True),
            (public("a/*", block=PublicBlock.POLICIES), public("b/*"), "b/", True),
            (public("a/www/*"), public("b/*"), "b/", True),
            (public("a/www/*"), public("b/below/www/*"), "b/below/", False),
            (public("a/*.jpg"), public("b/*"), "b/", True),
            (public("a/*.jpg"), public("a/*.jpg"), "a/", False),
            (public("a/www/*"), public("a/www/*"), "a/www/", True),
            (public("a/*", denied="a/secret"), public("b/*"), "b/", True),
        ):
            self.assertEqual(Exposure.of(before, "a/").is_exceeded_by(after, prefix), is_more, (before, after, prefix))
