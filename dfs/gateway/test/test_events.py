"""Bucket notifications through a gateway on a simulated cluster.  `dfs sim --focus events` adds the faults."""

import json

from dfs.client import EventRule, Properties, Provenance
from dfs.client.api import connect
from dfs.client.errors import BadRequest, PermissionDenied
from dfs.client.events import sender
from dfs.client.events.sender import Posted
from dfs.gateway.notify.all_clears import AllClearFile
from dfs.gateway.notify.delivery import BLAMING_THE_EVENT
from dfs.gateway.notify.notifier import Notifier
from dfs.gateway.s3 import events
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.metaserver.access.test.test_guard import collect
from dfs.metaserver.apply.files import feed, subscriptions
from dfs.metaserver.background import feed_readers
from dfs.metaserver.tables import history
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.messages import EventId, SkipEvent
from dfs.protocol.messages import events as event_messages
from dfs.test.marks import simulated

HOOK = "http://hook.invalid/"  # never connected to
CREATED, REMOVED = "s3:ObjectCreated:*", "s3:ObjectRemoved:*"
TAGS = {"Tagging": {"TagSet": [{"Key": "scanned", "Value": "yes"}]}}


def queue(*names, target="app", **only):
    rule = {"Id": "", "QueueArn": f"arn:minio:sqs::{target}:webhook", "Events": list(names or (CREATED, REMOVED))}
    filters = [{"Name": name, "Value": value} for name, value in only.items()]
    return rule | ({"Filter": {"Key": {"FilterRules": filters}}} if only else {})


class Receiver:
    def __init__(self):
        self.documents, self.refuses = [], lambda document: False
        self.status = 500
        self.refusals = 0

    def post(self, documents, seconds):
        count = 0
        for each in documents:
            if self.refuses(each):
                self.refusals += 1
                return Posted(count, f"it answered {self.status}", self.status in BLAMING_THE_EVENT)
            self.documents.append(json.loads(json.dumps(each)))
            count += 1
        return Posted(count)

    def close(self):
        """It has no connection."""


@simulated
class EventCase(GatewayCase):
    """The targets ``app`` and ``other`` exist, and the gateway sends."""

    def setUp(self):
        super().setUp()
        self.do, self.wait, self.notices = self.cluster.run, self.cluster.world.run, []
        self.app, self.other = Receiver(), Receiver()
        for name in ("app", "other"):
            self.do(self.fs.notify.add(HOOK, name=name))
        services = self.gateway.services
        all_clears = AllClearFile(self.cluster.world.hosts["gateway"].disk, services.runtime.threads, "/state")
        self.notifier = Notifier(services, all_clears, self.deliver, lambda target: getattr(self, target.name))
        self.notifier.start("gateway")
        self.wait(3.0)

    def deliver(self, target, fields):
        self.notices.append((target.name, fields["event"], fields["kind"]))
        return ""

    def set(self, *rules, s3=None, **bucket):
        put = (s3 or self.s3).put_bucket_notification_configuration
        return outcome(put, NotificationConfiguration={"QueueConfigurations": list(rules)}, **bucket)

    def put(self, *keys, **more):
        for key in keys:
            self.s3.put_object(**BOX | more, Key=key, Body=b"hello")

    def delivered(self, receiver=None, after=2.0):
        """The events since the last call, as "Put box/key"."""
        self.wait(after)
        receiver = receiver or self.app
        documents, receiver.documents = receiver.documents, []
        return [f"{each['EventName'].rpartition(':')[2]} {each['Key']}" for each in documents]

    def listen(self, query=f"events={CREATED}&events=s3:ObjectAccessed:*&ping=10&prefix=&suffix=", keys=None):
        path = "/box?" + query.replace(":", "%3A").replace("*", "%2A")
        socket = self.begin("GET", path, headers=self.signed("GET", path, keys=keys))
        self.wait(1.0)
        return socket

    def problems(self):
        self.wait(6.0)
        return [(each.kind.value, each.subject) for each in self.do(self.fs.monitor.health()).problems]


class RuleTests(EventCase):
    def test_round_trip(self):
        """The rules come back as they were given, with the region of the ARN."""
        rules = [queue(CREATED, "s3:ObjectAccessed:*", prefix="in/", suffix=".jpg") | {"Id": "one"}, queue()]
        rules[1]["QueueArn"] = "arn:minio:sqs:eu-west-1:other:webhook"
        self.assertEqual(self.set(*rules), "")
        self.assertEqual(self.s3.get_bucket_notification_configuration(**BOX)["QueueConfigurations"], rules)
        self.assertEqual(self.set(), "")
        self.assertNotIn("QueueConfigurations", self.s3.get_bucket_notification_configuration(**BOX))

    def test_refusals(self):
        """What would never be sent is refused, and changes nothing."""
        self.set(queue())
        kafka = queue() | {"QueueArn": "arn:minio:sqs::app:kafka"}
        reads, typo, long = queue("s3:ObjectAccessed:*"), queue(CREATED, "s3:Created"), queue(prefix="x" * 1025)
        for rules in ([queue(target="nobody")], [kafka], [reads], [typo], [long], [queue()] * 101):
            self.assertEqual(self.set(*rules), "InvalidArgument", rules[0])
        bridge = {"NotificationConfiguration": {"EventBridgeConfiguration": {}}}
        self.assertEqual(outcome(self.s3.put_bucket_notification_configuration, **bridge), "InvalidArgument")
        self.assertEqual(self.set(queue(), Bucket="none"), "NoSuchBucket")
        self.assertEqual(self.do(self.fs.notify.rules("box")), (EventRule("app", (CREATED, REMOVED)),))

    def test_rights(self):
        """Rules take the right manage, and targets an admin."""
        writer, manager = self.user("ann", "box/:read,write,list,delete"), self.user("bob", "box/:read,manage")
        self.assertEqual([self.set(queue(), s3=self.boto(keys)) for keys in (writer, manager)], ["AccessDenied", ""])
        bob = self.fs.acting_as(manager[0])
        for refused in (bob.notify.add(HOOK, name="mine"), bob.notify.keep_position("box/", "app", 1 << 60, 0)):
            self.assertRaises(PermissionDenied, self.do, refused)

    def test_policies(self):
        """Setting rules is an action of its own.  Listening comes with listing, unless it is denied."""
        self.do(self.fs.users.set_policy("p", policy(statement("ListBucket", "box")).encode()))
        login = self.do(self.fs.users.add("ann", policies=["p"]))
        keys = login.access_key_id, login.secret_access_key
        for actions, denied, expected in (
            ("PutObject PutBucketPolicy", "DeleteObject", ("AccessDenied", b"200")),
            ("PutBucketNotification", "ListenBucketNotification", ("", b"403")),
        ):
            text = policy(statement(f"ListBucket {actions}", "box*"), statement(denied, "*", effect="Deny"))
            self.do(self.fs.users.set_policy("p", text.encode()))
            self.wait(6.0)
            self.assertEqual((self.set(queue(), s3=self.boto(keys)), self.listen(keys=keys).value()[9:12]), expected)

    def test_what_a_rule_holds(self):
        """Neither its target nor the feed can go while it is there."""
        self.set(queue())
        target = self.do(self.fs.notify.list()).deliveries[0].target
        self.assertRaises(BadRequest, self.do, self.fs.notify.remove(target))
        self.assertRaises(BadRequest, self.do, self.fs.history.configure("box", feed=False))
        self.set()
        self.do(self.fs.notify.remove(target))
        self.do(self.fs.history.configure("box", feed=False))

    def test_console(self):
        """It shows and sets the same, and never shows a token."""
        call = self.console(self.keys)
        self.assertEqual(call("POST add-notification", {"url": HOOK, "name": "new", "token": "SECRET"}).status, 200)
        self.assertEqual(self.do(self.fs.notify.list()).deliveries[2].target.token, b"SECRET")
        self.assertNotIn(b"SECRET", call("GET notifications").content)
        rule = {"target": "new", "events": "put,delete", "prefix": "", "suffix": ".jpg"}
        call("POST event-rule", {"folder": "box/", **rule})
        found = self.s3.get_bucket_notification_configuration(**BOX)["QueueConfigurations"]
        self.assertEqual(found, [queue(target="new", suffix=".jpg")])
        self.assertEqual(json.loads(call("GET settings?folder=box/").content)["events"], [rule])
        call("POST remove-event-rule", {"folder": "box/", "confirmed": True, **rule})
        call("POST remove-notification", {"number": 3, "target": HOOK, "name": "new"})
        self.do(self.fs.notify.add("http://me:SECRET@hook.test/SECRET?token=SECRET"))
        self.do(self.fs.notify.add("curl -u me:SECRET hook.test", command=True))
        shown = json.loads(call("GET notifications").content)["targets"][2:]
        self.assertEqual([each["target"] for each in shown], ["http://***@hook.test/***", "curl ..."])
        for each in reversed(shown):
            call("POST remove-notification", each)
        self.assertEqual(len(self.do(self.fs.notify.list()).deliveries), 2)


class SendingTests(EventCase):
    def test_document(self):
        """It has what MinIO's receivers read."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        self.set(queue())
        more = {"ContentType": "image/jpeg", "Metadata": {"owner": "ann"}, "Tagging": "k=v"}
        stored = self.s3.put_object(**BOX, Key="in/a b+ü", Body=b"hello", **more)
        self.wait(2.0)
        (document,) = self.app.documents
        (record,), name = document["Records"], "s3:ObjectCreated:Put"
        self.assertEqual((document["EventName"], document["Key"], record["eventName"]), (name, "box/in/a b+ü", name))
        expected = {
            "key": "in%2Fa+b%2B%C3%BC",
            "size": 5,
            "eTag": stored["ETag"].strip('"'),
            "versionId": stored["VersionId"],
            "sequencer": f"4{int(stored['VersionId']):015X}",
            "contentType": "image/jpeg",
            "userMetadata": {"X-Amz-Meta-Owner": "ann", "content-type": "image/jpeg"},
        }
        self.assertEqual((record["s3"]["bucket"]["name"], record["s3"]["object"]), ("box", expected))

    def test_causes(self):
        """An event says what happened.  Tags go only to a rule that names them, and only if they have changed."""
        s3, fs = self.s3, self.fs
        self.set(queue(), queue("s3:ObjectTagging:*", target="other"))
        self.put("a")
        s3.copy_object(**BOX, Key="b", CopySource="box/a")
        upload = {**BOX, "Key": "c", "UploadId": s3.create_multipart_upload(**BOX, Key="c")["UploadId"]}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        for _ in range(2):
            s3.put_object_tagging(**BOX, Key="a", **TAGS)
        s3.delete_object_tagging(**BOX, Key="a")
        self.do(fs.set_properties("box/a", Properties(mode=0o600)))
        self.do(fs.upload(b"", "box/imported", provenance=Provenance(1000, 500, import_id=1)))
        self.do(fs.rename("box/b", "box/d"))
        s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        s3.delete_object(**BOX, Key="a")
        s3.delete_object(**BOX, Key="a", VersionId="null")
        expected = "Put a, Copy b, CompleteMultipartUpload c, Delete b, Copy d, DeleteMarkerCreated a"
        self.assertEqual(", ".join(self.delivered()).replace("box/", ""), expected)
        self.assertEqual(self.delivered(self.other), ["PutTagging box/a", "DeleteTagging box/a"])

    def test_filters(self):
        """A target gets an event once, however many rules ask for it.  A star stands for any text."""
        self.set(queue(prefix="in/", suffix=".jpg"), queue(CREATED, prefix="*/raw/"), queue(suffix="*a.jpg"))
        self.put("in/a.jpg", "in/b.txt", "out/b.jpg", "x/raw/b", "raw/b")
        self.assertEqual(self.delivered(), ["Put box/in/a.jpg", "Put box/x/raw/b"])

    def test_changed_rules(self):
        """A new rule begins at the present, and one that stays keeps what waits for it."""
        self.app.refuses = lambda document: True
        self.put("a-early")
        self.set(queue(prefix="a"), queue(prefix="c"))
        self.put("a", "b-early", "c")
        self.set(queue(prefix="b"), queue(prefix="a") | {"Id": "renamed"})
        self.put("b")
        self.app.refuses = lambda document: False
        self.assertEqual(self.delivered(after=5.0), ["Put box/a", "Put box/b"])

    def test_removed_bucket(self):
        """Its last events still come.  A new bucket of that name has no rules, and nothing is left."""
        self.app.refuses = lambda document: True
        self.set(queue())
        self.put("a")
        self.s3.delete_object(**BOX, Key="a")
        self.s3.delete_bucket(**BOX)
        self.s3.create_bucket(**BOX)
        self.put("b")
        self.assertEqual(self.do(self.fs.notify.rules("box")), ())
        self.app.refuses = lambda document: False
        self.assertEqual(self.delivered(after=5.0), ["Put box/a", "Delete box/a"])
        self.assertEqual(self.do(self.fs.notify.subscriptions("box")).positions, ())

    def test_refused_event(self):
        """An error of the receiver holds up that bucket and target alone, and is a problem after a while."""
        self.patch(feed_readers, "LATE_MS", 10_000)
        self.s3.create_bucket(Bucket="two")
        self.set(queue(), queue(target="other"))
        self.set(queue(), Bucket="two")
        self.app.refuses = lambda document: document["Key"] == "box/bad"
        self.put("a", "bad", "b")
        self.put("c", Bucket="two")
        self.assertEqual((self.delivered(), len(self.delivered(self.other))), (["Put box/a", "Put two/c"], 3))
        self.assertEqual([each.failure for each in self.do(self.fs.notify.list()).deliveries], ["it answered 500", ""])
        self.do(self.fs.notify.add(HOOK))
        self.wait(20.0)
        self.assertEqual(self.problems(), [("events-late", "app")])
        self.app.refuses = lambda document: False
        self.assertEqual((self.delivered(after=50.0), self.problems()), (["Put box/bad", "Put box/b"], []))
        self.assertEqual(self.notices, [("", "began", "events-late"), ("", "ended", "events-late")])
        self.assertEqual(self.do(self.fs.notify.list()).deliveries[0].failure, "")

    def delivery(self):
        return self.do(self.fs.notify.list()).deliveries[0]

    def refuse_for_good(self, *keys):
        self.set(queue())
        self.app.status = 422
        self.app.refuses = lambda document: document["Key"].removeprefix("box/") in keys

    def test_event_refused_for_good(self):
        """It is passed over after a few tries, also in the middle of a rename.  Status tells that, for a day."""
        self.put("c")
        self.refuse_for_good("a")
        self.do(self.fs.rename("box/c", "box/a"))
        self.put("later")
        self.assertEqual(self.delivered(after=12.0), ["Delete box/c", "Put box/later"])
        self.assertEqual(self.app.refusals, sender.MAX_REFUSALS + 1)
        line = self.do(collect(self.fs.users.audit(name="box/a")))[-1]
        self.assertEqual((line["request"], line["arguments"]), ("SkipEvent", {"target": "app"}))
        self.assertIn("position", line)
        self.assertEqual(self.problems(), [("events-lost", "box/")])
        self.assertEqual((self.delivery().failure, self.delivery().skipped.name), ("", "box/a"))

        hidden = self.fs.acting_as(self.user("ann", "box/own/:list")[0])
        self.assertIsNone(self.do(hidden.notify.subscriptions("box")).positions[0].skipped)
        self.patch(event_messages, "LOSS_SHOWN_MS", 1000)
        self.assertEqual((self.problems(), self.delivery().skipped), ([], None))

    def refuse_quickly(self, *keys):
        self.patch(sender, "MAX_REFUSALS", 2)
        self.patch(sender, "MAX_BACKOFF", 1.0)
        self.refuse_for_good(*keys)

    def test_all_refused(self):
        """A target that takes nothing, as behind a misconfigured proxy, loses nothing."""
        self.refuse_quickly(*"abc")
        self.put(*"abc")
        self.assertEqual(self.delivered(after=10.0), [])
        self.assertEqual((self.delivery().skipped, self.delivery().stuck.name), (None, "box/a"))
        self.app.refuses = lambda document: False
        self.assertEqual(self.delivered(after=3.0), ["Put box/a", "Put box/b", "Put box/c"])

    def test_mended_between_two_posts(self):
        """The event comes late, but it comes."""
        self.refuse_quickly()
        self.app.refuses = lambda document: self.app.refusals < sender.MAX_REFUSALS
        self.put(*"ab")
        self.assertCountEqual(self.delivered(after=6.0), ["Put box/a", "Put box/b"])

    def test_next_event_on_a_later_page(self):
        """Changes that no rule asks for do not hide the event that shows that the receiver works."""
        self.refuse_quickly("a.jpg")
        self.set(queue(suffix=".jpg"))
        self.patch(history, "MAX_PAGE", 4)
        self.put("a.jpg", *"bcdef", "g.jpg")
        self.assertEqual(self.delivered(after=8.0), ["Put box/g.jpg"])

    def test_many_refused(self):
        """Beyond a few in a row the events wait.  The owner can pass over the first."""
        self.patch(sender, "MAX_SKIPS_IN_A_ROW", 2)
        self.refuse_quickly("a", "b", "c", "e")
        self.put(*"abcdef")
        self.assertEqual(self.delivered(after=6.0), [])
        stuck = self.delivery().stuck
        self.assertEqual(stuck.name, "box/a")

        self.assertRaises(BadRequest, self.do, self.fs.notify.skip("app", EventId(1 << 60, 0, "box/c")))
        owner_of_files = self.fs.acting_as(self.user("ann", "box/:all,manage")[0])
        self.assertRaises(PermissionDenied, self.do, owner_of_files.notify.skip("app", stuck))
        for _ in range(2):
            self.do(self.fs.notify.skip("app", stuck))
        self.assertIsNone(self.delivery().stuck)
        self.assertEqual(self.delivered(after=8.0), ["Put box/d", "Put box/f"])
        self.assertEqual(self.do(self.fs.notify.subscriptions("box")).positions[0].skipped.count, 4)

    def test_refused_during_an_upgrade(self):
        """While the cluster cannot record it, no event is passed over."""
        database = self.cluster.leader().program._service.services.database

        async def check_level(command):
            if isinstance(command, SkipEvent):
                raise UnknownRequest("a member is too old")

        self.patch(database, "check_level", check_level)
        self.patch(sender, "MAX_REFUSALS", 1)
        self.refuse_for_good("a")
        self.put("a", "b")
        self.assertEqual((self.delivered(after=5.0), self.delivery().stuck.name), (["Put box/b"], "box/a"))

    def test_lost_position(self):
        """If the feed has dropped what waited, status says so, and the rest is sent."""
        self.patch(feed, "FEED_ROWS", 2)
        self.app.refuses = lambda document: True
        self.set(queue())
        self.put("a", "b", "c")
        self.wait(5.0)
        self.assertEqual(self.problems(), [("events-lost", "box/")])
        self.app.refuses = lambda document: False
        self.assertEqual(self.delivered(after=20.0), ["Put box/b", "Put box/c"])
        self.patch(feed_readers, "LOSS_SHOWN_MS", 1000)
        self.wait(5.0)
        self.assertEqual(self.problems(), [])

    def test_position_passes_other_changes(self):
        """Changes that no rule asks for may leave the feed without an alarm."""
        self.patch(feed, "FEED_ROWS", 2)
        self.set(queue(prefix="never"))
        for key in "abcd":
            self.put(key)
            self.wait(1.0)
        self.assertEqual((self.problems(), self.problems()), ([], []))

    def test_idle(self):
        """With rules, and with events that wait for a dead target, a cluster at rest stores no position."""
        self.other.refuses = lambda document: True
        self.set(queue(), queue(target="other"))
        self.put("a")
        self.wait(3.0)
        database = self.cluster.leader().program._service.services.database
        proposed, propose = [], database.propose
        self.patch(database, "propose", lambda command, answer: proposed.append(command) or propose(command, answer))
        self.do(self.fs.upload(b"", "elsewhere/a"))
        self.wait(20.0)
        names = {type(each).__name__ for each in proposed}
        self.assertEqual((bool(names), "KeepPosition" in names), (True, False))

    def test_position_of_a_lost_history(self):
        """A sender that has outlived a recovery does not move the position."""
        self.app.refuses = lambda document: True
        self.set(queue())
        self.put("a")
        self.do(self.fs.notify.keep_position("box/", "app", 1 << 60, 1))
        self.app.refuses = lambda document: False
        self.assertEqual(self.delivered(after=5.0), ["Put box/a"])


class ListenerTests(EventCase):
    def heard(self, socket):
        self.wait(1.0)
        lines = [line for line in socket.value().split(b"\n") if line.startswith(b"{")]
        return [json.loads(line)["Records"][0]["s3"]["object"]["key"] for line in lines]

    def test_listener(self):
        """It hears what it may list, from now on.  The feed is on only while somebody listens."""
        self.patch(subscriptions, "LISTEN_MS", 5000)
        self.patch(events, "RENEWAL_INTERVAL", 2.0)
        self.put("own/before")
        socket = self.listen(keys=self.user("ann", "box/own/:list"))
        self.put("own/a b", "secret")
        self.wait(12.0)
        self.put("own/later", Metadata={"k": "SECRET"})
        self.s3.delete_object(**BOX, Key="own/later")
        self.put("own/stays", Metadata={"k": "SECRET"})
        self.assertEqual(self.heard(socket), ["own/a b", "own/later", "own/stays"])
        self.assertNotIn(b"SECRET", socket.value())
        socket.protocol.connectionLost()
        self.wait(8.0)
        self.put("own/unheard")
        self.assertEqual(self.gateway.services.listeners, 0)
        self.assertRaises(BadRequest, self.do, self.fs.history.changes("box"))

    def test_home_folder(self):
        """A policy that lists only one prefix lets its user hear of that prefix, unless listening is denied."""
        home = statement("ListBucket", "box") | {"Condition": {"StringLike": {"s3:prefix": "own/*"}}}
        others = statement("GetObject", "box/own/*"), statement("GetObject", "box/own/*.jpg")
        sockets = []
        for number, other in enumerate((*others, statement("ListenBucketNotification", "box", effect="Deny"))):
            self.do(self.fs.users.set_policy(f"p{number}", policy(home, other).encode()))
            login = self.do(self.fs.users.add(f"user{number}", policies=[f"p{number}"]))
            sockets.append(self.listen(keys=(login.access_key_id, login.secret_access_key)))
        self.put("own/a", "secret")
        self.assertEqual([self.heard(each) for each in sockets], [["own/a"], ["own/a"], []])

    def user_with(self, name, *statements):
        """The keys of a new user with a policy."""
        self.do(self.fs.users.set_policy(name, policy(*statements).encode()))
        login = self.do(self.fs.users.add(name, policies=[name]))
        return login.access_key_id, login.secret_access_key

    def direct(self, user):
        """A client of this user that talks to the cluster itself."""
        host = self.cluster.world.host(f"laptop-{user}")
        login = self.do(self.fs.users.new_key(user))
        client = connect(self.cluster.meta_addresses, runtime=host.runtime, disk=host.disk, login=login)
        return self.do(client.__aenter__())

    def test_without_listing(self):
        """As at MinIO, the action of listening is enough, but not for the names of the past.  A Deny of listing leaves
        the prefixes that it spares."""
        worker = self.user_with("worker", statement("ListenBucketNotification", "box"))
        elsewhere = {"StringNotLike": {"s3:prefix": "in/*"}}
        denial = statement("ListBucket", "box", effect="Deny", Condition=elsewhere)
        tenant = self.user_with("tenant", statement("*", "box", "box/in/*"), denial)
        sockets = [self.listen(keys=keys) for keys in (worker, tenant)]
        self.put("in/a", "secret")
        self.assertEqual([self.heard(each) for each in sockets], [["in/a", "secret"], ["in/a"]])
        self.assertEqual(outcome(self.boto(worker).list_objects_v2), "AccessDenied")
        self.assertRaises(PermissionDenied, self.do, self.direct("worker").history.changes("box/", 0))
        for user in "worker", "tenant":
            self.assertTrue(self.do(self.fs.users.why("ListenBucketNotification", "box", user=user)).is_allowed)

    def test_mirror_is_no_listener(self):
        """Its user reads the feed of its bucket in spite of a Deny of listening."""
        keys = self.user_with("copier", statement("*", "*"), statement("ListenBucketNotification", "*", effect="Deny"))
        self.do(self.fs.mirrors.add("copy", "box/", user="copier"))
        self.do(self.fs.acting_as(keys[0]).history.changes("box/"))
        self.assertEqual(self.answer(self.listen(keys=keys)).status, 403)

    def test_refusals(self):
        """A listener needs the right to list or to listen, an event that is sent, and a free place."""
        self.patch(events, "MAX_LISTENERS", 1)
        refused = [self.listen(keys=self.user("ann", "box/:read")), self.listen("events=s3:ObjectAccessed:*")]
        self.listen()
        self.assertEqual([self.answer(each).status for each in (*refused, self.listen())], [403, 400, 503])
