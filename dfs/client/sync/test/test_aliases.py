"""A file whose name a service cannot hold or list is stored under an alias, and comes back under its own name."""

import re
from datetime import UTC, datetime
from functools import partial
from random import Random
from types import SimpleNamespace

from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.sync import aliases, sides
from dfs.client.sync.test import services
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, MINIO, Stored
from dfs.client.sync.test.test_services import PART, TARGET, ServiceCase

LONG = "deep/" * 300
ODD_NAMES = [
    "x//y", "/first", "./dot", "up/../down", "line\nbreak", "p" * 256, "é" * 128 + "/file", LONG + "1", LONG + "2",
    "z" * 4000, ".dfs-names", ".dfs-names/v1/kept", "folder/xl.meta", "folder/plain", "cafe\u0301", "caf\u00e9",
]  # fmt: skip


class AliasTests(SynchronousTestCase):
    def test_format(self):
        """These are the aliases of version 1.  Every later release must read them."""
        for path, alias in (
            ("taxes/2024.pdf", ".dfs-names/v1/taxes%2F2024%2Epdf"),
            ("é ~\n", ".dfs-names/v1/~C3~A9%20~7E%0A"),
            ("", ".dfs-names/v1/%"),
            ("a" * 201, f".dfs-names/v1/{'a' * 200}+/a"),
        ):
            self.assertEqual((aliases.alias_of(path), aliases.path_of(alias)), (alias, path))
        long = ".dfs-names/v1/" + "+/".join(["a" * 200] * 3) + "!e2766fed9d24947ffe953cc116d80d7c"
        self.assertEqual((aliases.alias_of("a" * 601), aliases.path_of(long)), (long, None))

    def test_any_path(self):
        """Aliases sort as their paths do, are safe at every service, and none is the folder of another."""
        random = Random(1)
        beginnings = ["a" * length for length in (0, 1, 198, 199, 200, 400, 598, 599, 600)]
        letters = "a0/.%+!~} \n\x7fé😀"
        paths = {
            random.choice(beginnings) + "".join(random.choices(letters, k=random.randrange(4))) for _ in range(999)
        }
        found = [aliases.alias_of(path) for path in sorted(paths)]
        heads = list(map(aliases.head_of, found))
        self.assertEqual((heads, len(set(found))), (sorted(heads), len(paths)))

        folders = {alias[: slash.start()] for alias in found for slash in re.finditer("/", alias)}
        self.assertEqual(folders & set(found), set())
        for path, alias in zip(sorted(paths), found, strict=True):
            self.assertFalse(aliases.is_unsafe("prefix/", alias + aliases.LABEL, True), alias)
            self.assertEqual(aliases.path_of(alias), None if aliases.needs_label(alias) else path)

    def test_no_alias(self):
        """What others have put among the aliases stands for no path."""
        for name in ("a.b", "%61", "~FF", "%2", "a+/b"):
            self.assertIsNone(aliases.path_of(aliases.FOLDER + name))


class MirrorTests(ServiceCase):
    def aliased(self):
        return {key for key in self.service.objects() if key.startswith(f"p/{aliases.FOLDER}")}

    def assert_aliased(self, *paths):
        self.assertEqual(self.aliased(), {f"p/{aliases.alias_of(path)}" for path in paths})

    def moment(self):
        """The present time for ``--at``, and the files."""
        self.world.run(2.0)
        now = datetime.fromtimestamp(self.host.runtime.wall_time(), UTC)
        self.world.run(2.0)
        return f"{now:%Y-%m-%dT%H:%M:%S}Z", self.files("a/")

    def assert_past(self, folder, time, files):
        self.mirror(f"restore {TARGET} dfs:{folder} --at {time}")
        self.assertEqual(self.files(folder), files)

    def odd_names(self, profile):
        self.serve(profile, page=5, versions="listed")
        self.put(*ODD_NAMES, content=b"first")
        self.run_once()
        before = self.moment()
        self.put(*ODD_NAMES, content=b"second")
        self.assertEqual(self.run_once()["files"], len(ODD_NAMES))
        self.assert_restores()
        self.assertEqual(self.mirror(f"check m {TARGET} --quick")["same"], len(ODD_NAMES) + 3)

        self.delete(*ODD_NAMES)
        self.assertEqual(self.run_once()["deleted"], len(ODD_NAMES))
        self.assert_aliased()
        self.assert_past("c/", *before)

    def test_odd_names_at_minio(self):
        """They are copied, replaced, checked, restored and deleted, and come back from the past."""
        self.odd_names(MINIO)

    def test_odd_names_at_rented_services(self):
        """That holds with the limits of the rented services too."""
        self.odd_names(ALL_LIMITS)

    def test_unforeseen_refusal(self):
        """A name that no rule foresees gets its alias once the service has refused it."""
        self.serve(AMAZON, bad_name="[*]")
        self.put("star*")
        self.put("large*", content=bytes(2 * PART))
        self.run_once()
        self.assert_aliased("star*", "large*")
        self.assert_restores()

    def test_folder_in_place_of_a_file(self):
        """The delete marker of the file hides nothing."""
        self.serve(MINIO)
        self.run_once()
        self.delete("gone")
        self.put("gone/2024")
        self.run_once()
        self.put("gone/year/2025")
        self.run_once()
        self.assert_aliased("gone/2024", "gone/year/2025")
        self.assert_restores()

    def test_file_in_place_of_a_folder(self):
        """The file does not hide the past of the folder, and its deletion does not either."""
        self.serve(MINIO)
        self.put("taxes/2024")
        self.run_once()
        before = self.moment()
        self.delete("taxes/2024")
        self.run_once()
        self.put("taxes")
        self.run_once()
        self.assert_aliased("taxes")
        self.assert_restores()
        self.delete("taxes")
        self.run_once()
        self.assert_past("c/", *before)

    def test_file_and_folder_at_once(self):
        """Both come back.  Where nothing is hidden, both keep their names."""
        self.put("both", content=bytes(2 * PART))
        self.put("both/1", "both/2/3")
        for profile, folder in (MINIO, "b/"), (AMAZON, "c/"):
            self.serve(profile)
            self.run_once()
            self.assert_restores(folder)
        self.assert_aliased()

    def test_hidden_by_0_6_0(self):
        """A repair makes a hidden file visible.  Its deletion leaves neither object."""
        self.serve(AMAZON)
        self.put("old/hidden")
        self.run_once()
        self.service.profile = MINIO
        self.assertEqual(self.mirror(f"check m {TARGET} --quick", 1)["missing"], 1)
        self.attempt(f"check m {TARGET} --quick --repair")
        self.assert_restores()

        self.service.profile = AMAZON  # both objects are listed, as when the one that hid it has expired
        self.put("old/hidden", content=b"newer")
        self.run_once()
        self.assert_restores("c/")
        self.delete("old/hidden")
        self.run_once()
        self.assertEqual([key for key in self.service.objects() if "hidden" in key], [])

    def test_odd_name_of_0_6_0(self):
        """An object that a service took under an odd name stays there, and is not sent again."""
        self.serve(AMAZON)
        self.put("x//y")
        self.sync("dfs:a", TARGET)
        self.assertEqual(self.run_once()["files"], 0)
        self.put("x//y", content=b"newer")
        self.run_once()
        self.assert_aliased()
        self.assert_restores()

    def test_failed_lookup(self):
        """While the service cannot say whether a file has an alias, no outdated alias is left to count."""
        self.serve(AMAZON, bad_name="[*]")
        self.put("star*")
        self.run_once()
        self.service.profile = AMAZON
        self.put("star*", content=b"newer")
        failure = services.error(403, "AccessDenied")
        self.service.tamper = lambda request, answer: failure if request.method == "HEAD" else answer
        self.assertNotEqual(self.attempt(f"run m {TARGET} --once"), 0)
        self.assertNotIn("p/star*", self.service.objects())

    def test_empty_first_page(self):
        """A listing that begins with an empty page does not hide the aliases, so a deleted file leaves none."""
        self.serve(AMAZON, bad_name="[*]", begins_empty=True)
        self.put("star*")
        self.run_once()
        self.assert_aliased("star*")
        self.delete("star*")
        self.run_once()
        self.assert_aliased()

    def test_label_that_takes_time(self):
        """A listing waits for a label, whose answer comes later as that of a real thread does."""
        self.serve(AMAZON)
        self.put(LONG + "1")
        threads = SimpleNamespace(run=partial(deferLater, self.host.runtime.reactor, 0), stop=lambda: None)
        self.patch(sides, "PoolThreads", lambda reactor, size: threads)
        self.run_once()
        self.assert_restores()

    def test_damaged_label(self):
        """The file counts as missing, and comes back under no other name."""
        self.serve(AMAZON)
        self.put(LONG + "1")
        self.run_once()
        label = f"p/{aliases.alias_of(LONG + '1')}{aliases.LABEL}"
        self.service.buckets["backup"][label] = [Stored(label, b"other", time=self.service.clock())]
        self.assertEqual(self.mirror(f"restore {TARGET} dfs:b", 1)["missing"], 1)
        self.assertEqual(self.files("b/").keys(), {"kept", "old", "gone"})
