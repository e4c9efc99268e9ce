"""A Deny of one action holds for every request with its effect, through every front end."""

import inspect
import os
from itertools import count

from attrs import evolve

from dfs.client.errors import PermissionDenied
from dfs.gateway.s3.operations import OPERATIONS, Check
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.test_rights import RightsCase
from dfs.protocol.messages import Action
from dfs.protocol.rights.actions import HISTORY, NAMES, matching
from dfs.test.denials.requests import SAME_EFFECT, VIEWS, of_s3
from dfs.test.denials.scene import FrontEnds, Scene
from dfs.test.marks import slow

ACTIONS = {name: f"s3:{name}" for name in NAMES.values()} | {"GetHistory": HISTORY}
ALWAYS = {"StringLike": {"aws:username": "*"}}


def title_of(request):
    return getattr(request, "title", None) or inspect.getsource(request).strip()


class DenialTests(RightsCase):
    """Each user has all rights twice, by a rule and by a policy.  ``free`` has no Deny.  That of ``by_permit`` is
    stored in the short form, and that of ``by_statement`` has a condition."""

    settings = evolve(RightsCase.settings, upload_ttl=3600.0, keep_deleted=3600.0)
    options = {"website_domains": ("web.example",)}

    def setUp(self):
        super().setUp()
        self.copies = self.mktemp()
        os.makedirs(self.copies)
        self.do(self.fs.notify.add("http://hook.invalid/", name="app"))  # never connected to
        self.free, self.by_permit, self.by_statement = map(self.add_user, ("free", "permit", "statement"))
        self.numbers = count()
        self.proven = set()  # the requests that are known to work without a Deny
        self.renew_scene()

    def add_user(self, name):
        self.do(self.users.set_policy(name, policy(statement("*", "*")).encode()))
        return FrontEnds(self, self.do(self.users.add(name, ":all,manage", policies=[name])))

    def renew_scene(self):
        self.scene = Scene(self, next(self.numbers))
        self.state = self.scene.state()

    def deny(self, action):
        denial = {"Effect": "Deny", "Action": action, "Resource": "*"}
        for user, added in (self.by_permit, denial), (self.by_statement, denial | {"Condition": ALWAYS}):
            self.do(self.users.set_policy(user.name, policy(statement("*", "*"), added).encode()))

    def is_refused(self, request, user, scene):
        try:
            result = request(user, scene)
            if result is not None:
                self.do(result)
        except PermissionDenied, PermissionError:
            return True
        return False

    def faults(self, name):
        """Deny the action of this name, and yield what is wrong."""
        self.deny(ACTIONS[name])
        requests = [*of_s3(matching(ACTIONS[name])), *SAME_EFFECT.get(name, ())]
        for request in requests:
            for user in self.by_permit, self.by_statement:
                if not self.is_refused(request, user, self.scene):
                    yield f"{name} is denied by {user.name}, but this passes: {title_of(request)}"
                    self.renew_scene()
        if name not in VIEWS and self.scene.state() != self.state:
            yield f"{name} is denied, but a request has changed something before its refusal"
            self.renew_scene()

        for request in requests:
            if request not in self.proven:
                self.proven.add(request)
                scene = self.scene if name in VIEWS else Scene(self, next(self.numbers))
                if self.is_refused(request, self.free, scene):
                    yield f"this is refused without a Deny too: {title_of(request)}"

    @slow
    def test_each_action(self):
        """Each request is refused and changes nothing, though it works for a user without the Deny."""
        self.assertEqual([fault for name in ACTIONS for fault in self.faults(name)], [])

    def test_unchecked_operation(self):
        """A row that leaves its action to a cluster which does not check it is found."""
        route = "GET /bucket?cors"
        self.addCleanup(OPERATIONS.__setitem__, route, OPERATIONS[route])
        OPERATIONS[route] = evolve(OPERATIONS[route], check=Check.CLUSTER)
        fault = "GetBucketCors is denied by {}, but this passes: GetBucketCors"
        self.assertEqual([*self.faults("GetBucketCors")], [fault.format("permit"), fault.format("statement")])

    def test_complete(self):
        """Each action has requests or is known as a view, and a policy can name the action of each operation."""
        self.assertEqual(sorted([*SAME_EFFECT, *VIEWS]), sorted(ACTIONS))
        named = Action.NAMED_HISTORY.value  # a mark of how dfs:GetHistory was written, which no request needs
        for action in ACTIONS.values():
            named |= matching(action)
        self.assertEqual([action for action in Action if not action & named], [])
        unenforced = {row.name for row in OPERATIONS.values() if row.check is Check.ANY_RIGHT}
        self.assertEqual(unenforced, {"ListBuckets", "HeadBucket", "GetBucketLocation"})
