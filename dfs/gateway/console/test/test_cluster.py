"""What the console tells of the cluster, and to whom, on a simulated cluster."""

from types import SimpleNamespace
from urllib.parse import urlencode

from attrs import evolve

from dfs.gateway.console import metrics
from dfs.gateway.console.routes import CALLS
from dfs.gateway.console.test.test_files import ConsoleCase
from dfs.health import layout
from dfs.protocol.messages import Right, Rule

HOOK = "http://127.0.0.1:1/hidden-hook"  # never connected to


class SamplerTests(ConsoleCase):
    def test_once_an_hour(self):
        """A running gateway records the used space once in each hour."""
        self.patch(metrics, "SPACE_INTERVAL", 2.0)
        host = self.cluster.world.hosts["gateway"]

        def samples_after(seconds):
            self.cluster.world.run_until(self.cluster.sleep(seconds), 300)
            return [(each.hour - hour, each.used > 0) for each in self.cluster.run(self.fs.monitor.trends()).space]

        def begin_next_hour():
            host.wall_offset = self.meta.wall_offset = host.wall_offset + 3601 - host.wall_time() % 3600

        begin_next_hour()
        hour, reporter = int(host.wall_time() // 3600), metrics.Reporter(self.gateway.services)
        reporter.start([SimpleNamespace(host="127.0.0.1", port=1)])
        self.assertEqual(samples_after(20), [(0, False)])
        self.store("box/a", content=bytes(100_000))
        self.assertEqual(samples_after(10), [(0, False)])
        begin_next_hour()
        self.assertEqual(samples_after(10), [(0, False), (1, True)])
        self.cluster.run(reporter.stop())


class ReplicationTests(ConsoleCase):
    def test_copies_of_the_gateway(self):
        """The console tells what this gateway stores, if it was started with a number of copies."""
        services = self.gateway.services
        services.config = evolve(services.config, replication=1)
        self.assertIn("They get 1 copy,", self.call("GET health")["verdict"]["detail"])


class BackupTests(ConsoleCase):
    def test_only_admins(self):
        """No other user tests a target, gets a key, adds a backup, changes it or ends its pause."""
        self.cluster.run(self.fs.mirrors.add_all("all"))
        anna = self.user_with(Right.ALL | Right.MANAGE, "")
        given = {
            "name": "all",
            "address": "/mnt/usb",
            "encrypt": False,
            "history": True,
            "key": "k",
            "leave_out": ["box/"],
            "include": [],
        }
        self.call("GET backup-buckets", 403, anna)
        self.call("GET backup-target", 403, anna, name="all")
        self.call("GET backup-history", 403, anna, name="all")
        self.call("POST target-keys", 403, anna, name="all", access_key="key", secret_key="secret")
        for route in ("test-target", "check-backup", "backup-key", "add-backup", "leave-out", "copy-now"):
            self.call(f"POST {route}", 403, anna, **given)

    def test_no_backup_without_a_saved_key(self):
        """A key that the cluster made on the way would reach nobody."""
        given = {"name": "usb", "address": "/mnt/usb", "encrypt": True, "leave_out": []}
        self.assertIn(b"backup key", self.call("POST add-backup", 400, key="", **given))

    def test_buckets_without_a_backup(self):
        """They are named until an admin marks them."""

        def named(console):
            self.wait(1)
            return [each["folder"] for each in self.call("GET health", 200, console)["no_backup"]["buckets"]]

        self.store("box/own", "other/file")
        user = self.user_with(Right.ALL | Right.MANAGE, "box/")
        self.assertEqual(named(self.admin), ["box/", "other/"])
        self.call("POST exempt", 403, user, folder="box/", on=True)
        self.call("POST exempt", folder="box/", on=True)
        self.assertEqual(named(self.admin), ["other/"])
        self.assertTrue(self.call("GET settings", folder="box/")["exempt"])


class SecretsTests(ConsoleCase):
    def test_user_learns_nothing(self):
        """No route tells someone who is no admin of a webhook, another user, or a folder that they may not list."""
        run = self.cluster.run
        self.store("hidden-folder/hidden-file", "hidden-folder/hidden-gone", "box/own")
        run(self.fs.history.create_snapshot("hidden-folder/", "hidden-snapshot"))
        self.delete("hidden-folder/hidden-gone")
        run(self.fs.mirrors.add("hidden-mirror", "hidden-folder", alarm_after=1))
        run(self.fs.users.set_public("hidden-folder/hidden-drop/", Right.WRITE))
        run(self.fs.notify.add(HOOK))
        self.user("hidden-user")
        self.call("POST redundancy", folder="hidden-folder/", scheme="2", confirmed=True)
        for _ in range(30):
            self.wait(1)
            if problems := run(self.fs.monitor.health()).problems:
                break
        self.assertEqual([(each.kind, each.subject) for each in problems], [("mirror", "hidden-mirror")])
        scraped = self.ask("GET", "/metrics", headers={"Authorization": f"Bearer {self.cluster.login.line()}"})
        self.assertIn(b'dfs_problem{kind="mirror",subject="hidden-mirror"} 1', scraped.content)
        login = run(self.fs.users.add("anna", [Rule("box/", Right.ALL | Right.MANAGE)]))
        anna = self.console((login.access_key_id, login.secret_access_key))
        for route in ("GET health", "GET access", "GET public"):
            self.assertIn(b"hidden", self.admin(route).content)
        hook_host = HOOK.removesuffix("hidden-hook").encode()  # not even an admin is shown the path
        self.assertIn(hook_host, self.admin("GET notifications").content)

        common = {"search": "", "deep": "1", "after": "", "when": "now", "moment": self.moment(), "prefix": ""}
        answers = {"metrics": self.ask("GET", "/metrics", headers={"Authorization": f"Bearer {login.line()}"})}
        self.assertEqual(answers["metrics"].status, 200)
        self.assertIn(b'dfs_problem{kind="mirror",subject=""} 1', answers["metrics"].content)
        for folder in ("", "box/"):
            given = common | {"folder": folder, "name": folder + "own"}
            for route in ("GET health", "GET session", "POST compare", *(each for each in CALLS if "GET" in each)):
                query = urlencode(given | {"names": '[""]', "moment": ""})
                asked = (f"{route}?{query}",) if "GET" in route else (route, given | {"names": [""]})
                answers[f"{route} {folder}"] = anna(*asked)
        for secret in (b"hidden", hook_host):
            self.assertEqual([route for route, answer in answers.items() if secret in answer.content], [])
        for route in ("GET notifications", "POST test-notifications", "GET access"):
            self.call(route, 403, anna, name="")

    def test_invitation(self):
        """Only an admin gets the line with which a machine joins."""
        self.patch(layout, "_starter", lambda status: layout.Starter.SERVE)
        self.call("POST add-machine", 403, self.user_with(Right.ALL | Right.MANAGE, ""), folder="/mnt/a")
        self.assertIn("--join", self.call("POST add-machine", folder="/mnt/a")["steps"][0]["command"])
