"""Where metadata members go."""

from attrs import evolve
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.watermarks import Fullness
from dfs.runtime.disk_names import disk_of
from dfs.serve.member_addresses import host_of_member
from dfs.serve.members import MACHINE_TIMEOUT, Add, DiskView, MemberView, Promote, Remove, Wait, next_step
from dfs.test.marks import slow
from dfs.test.properties import given, settings

DEAD_AFTER = 30.0


def disks(**counts):
    return {f"{machine}-{n}": DiskView(machine) for machine, count in counts.items() for n in range(1, count + 1)}


def views(*names, **silent):
    return [MemberView(f"{name}.m1", silent_for=silent.get(name.replace("-", ""))) for name in names]


def settle(places, members):
    """Carry out all steps as a cluster would; the disks of the members then, and the fewest voters on the way."""
    members, fewest = list(members), sum(member.is_voter for member in members)
    for number in range(2, 40):
        match next_step(places, members, DEAD_AFTER):
            case None:
                return sorted(disk_of(member.name) for member in members), fewest
            case Add(disk):
                members.append(MemberView(f"{disk}.m{number}", is_voter=False))
            case Promote(name):
                members = [evolve(member, is_voter=True) if member.name == name else member for member in members]
            case Remove(name):
                members = [member for member in members if member.name != name]
        fewest = min(fewest, sum(member.is_voter for member in members))
    raise AssertionError(f"the members never come to rest: {members}")


def ssds(*machines, **more):
    return {f"{machine}-ssd1": DiskView(machine, is_for_metadata=True, **more) for machine in machines}


class MetadataDiskTests(SynchronousTestCase):
    def test_takes_a_place(self):
        """It gets a member at once or later, without the members ever being fewer or worse spread."""
        for places, before, after in (
            (disks(a=1) | ssds("a"), ["a-1"], ["a-1", "a-ssd1"]),
            (disks(a=12) | ssds("a"), ["a-1"], ["a-1", "a-2", "a-ssd1"]),
            (disks(a=4) | ssds("a"), ["a-1", "a-2", "a-3"], ["a-1", "a-2", "a-ssd1"]),
            (disks(a=2, b=2, c=2) | ssds("a", "c"), ["a-1", "b-1", "c-1"], ["a-ssd1", "b-1", "c-ssd1"]),
            (disks(a=1, b=1, c=1, d=1) | ssds(*"abcd"), ["a-1", "b-1", "c-1"], ["a-ssd1", "b-ssd1", "c-ssd1"]),
        ):
            self.assertEqual(settle(places, views(*before)), (after, len(before)))

    def test_follows_its_machine(self):
        """Its member is looked for at a new address once no data disk is left at the former one."""
        hosts = {"a-1": "new", "a-2": "new", "a-3": "elsewhere", "b-1": "other"}
        for former, found in (("old", "new"), ("other", "other")):
            self.assertEqual(host_of_member("a-ssd1.m1", former, hosts), found)
        self.assertEqual(host_of_member("c-ssd1.m1", "old", hosts), "old")

    def test_full(self):
        """One that is nearly full gets no member and keeps the one that it has.  A full one loses it."""
        spinning, mixed = ["a-1", "a-2", "a-3"], ["a-1", "a-2", "a-ssd1"]
        for fullness, before, after in (
            (Fullness.FULL, spinning, spinning), (Fullness.FULL, mixed, mixed), (Fullness.OVERFULL, mixed, spinning)
        ):  # fmt: skip
            self.assertEqual(settle(disks(a=3) | ssds("a", fullness=fullness), views(*before))[0], after)


def at_sites(places, **sites):
    return {name: evolve(disk, site=sites[disk.machine]) for name, disk in places.items()}


class SiteTests(SynchronousTestCase):
    def test_spread(self):
        """A member moves to a site that has none.  Within two sites the members still use three machines."""
        for places, before, after in (
            (at_sites(disks(a=1, b=1, c=1, d=1), a="x", b="x", c="y", d="z"), ["a-1", "b-1", "c-1"], "acd"),
            (at_sites(disks(a=1, b=1, c=1, d=1), a="x", b="x", c="x", d="y"), ["a-1", "b-1", "c-1"], "abd"),
            (at_sites(disks(a=2, b=1, c=2), a="x", b="x", c="y"), ["a-1", "a-2", "c-1"], "abc"),
        ):
            found, fewest = settle(places, views(*before))
            self.assertEqual(("".join(name[0] for name in found), fewest), (after, 3))

    def test_site_without_its_line(self):
        """Its member is not replaced at once by a second one at another site, which would have to move back."""
        places = at_sites(disks(a=1, b=1, c=1, d=1), a="x", b="x", c="y", d="z")
        places["d-1"] = evolve(places["d-1"], is_alive=False)
        self.assertIsNone(next_step(places, views("a-1", "c-1", "d-1", d1=60.0), DEAD_AFTER))
        self.assertEqual(next_step(places, views("a-1", "c-1", "d-1", d1=MACHINE_TIMEOUT + 1), DEAD_AFTER), Add("b-1"))

    def test_two_metadata_disks_at_one_site(self):
        """The second gets no member, which would be removed again."""
        places = at_sites(disks(a=1, b=1, c=1, d=1) | ssds("a", "b"), a="x", b="x", c="y", d="z")
        self.assertEqual(settle(places, views("a-1", "c-1", "d-1"))[0], ["a-ssd1", "c-1", "d-1"])


class PlanTests(SynchronousTestCase):
    def test_growth(self):
        """There are as many members as disks, up to three."""
        for count, expected in ((1, ["a-1"]), (2, ["a-1", "a-2"]), (5, ["a-1", "a-2", "a-3"])):
            self.assertEqual(settle(disks(a=count), views("a-1"))[0], expected)

    def test_machines(self):
        """Members move to machines as those come, without ever being fewer."""
        three = views("a-1", "a-2", "a-3")
        self.assertEqual(settle(disks(a=4, b=2), three), (["a-1", "a-2", "b-1"], 3))
        self.assertEqual(settle(disks(a=4, b=2, c=1), three), (["a-1", "b-1", "c-1"], 3))

    def test_dead_disk(self):
        """Its member is replaced after the usual time, and is kept while there is no other disk for it."""
        dead = {"a-2": DiskView("a", is_alive=False)}
        self.assertIsNone(next_step(disks(a=4) | dead, views("a-1", "a-2", "a-3", a2=5.0), DEAD_AFTER))
        lost = views("a-1", "a-2", "a-3", a2=31.0)
        self.assertEqual(settle(disks(a=4) | dead, lost)[0], ["a-1", "a-3", "a-4"])
        self.assertIsNone(next_step(disks(a=3) | dead, lost, DEAD_AFTER))

    def test_three_become_two(self):
        """On one machine a member that stays away is removed, so that the next loss leaves one of two."""
        dead, lost = DiskView("a", is_alive=False), {"a2": MACHINE_TIMEOUT + 1}
        self.assertEqual(settle(disks(a=3) | {"a-2": dead}, views("a-1", "a-2", "a-3", **lost))[0], ["a-1", "a-3"])
        self.assertIsNone(next_step(disks(a=2, b=1) | {"a-2": dead}, views("a-1", "a-2", "b-1", **lost), DEAD_AFTER))

    def test_reboot(self):
        """The member of a machine that is away does not move onto another member's machine for an hour."""
        places = disks(a=2, b=2) | {"c-1": DiskView("c", is_alive=False)}
        self.assertIsNone(next_step(places, views("a-1", "b-1", "c-1", c1=600.0), DEAD_AFTER))
        self.assertEqual(next_step(places, views("a-1", "b-1", "c-1", c1=MACHINE_TIMEOUT + 1), DEAD_AFTER), Add("a-2"))
        places["c-1"] = DiskView("c", is_alive=False, is_excused=True)
        self.assertIsNone(next_step(places, views("a-1", "b-1", "c-1", c1=MACHINE_TIMEOUT + 1), DEAD_AFTER))

    def test_off_every_night(self):
        """Its member moves in the first two nights only.  If it stays away for weeks, it is replaced again."""
        places = disks(a=2, b=2) | {"c-1": DiskView("c", is_alive=False)}

        def moves(number, hours):
            away = MemberView(f"c-1.m{number}", silent_for=hours * 3600.0)
            return next_step(places, [*views("a-1", "b-1"), away], DEAD_AFTER) == Add("a-2")

        self.assertEqual([moves(number, 14) for number in (1, 2, 3, 4, 9999)], [True, True, False, False, False])
        self.assertTrue(moves(9999, 15 * 24))

    def test_no_room_for_a_learner(self):
        """No member is made that the cluster would refuse."""
        silent = [MemberView(f"a-{number}.m1", is_voter=False, silent_for=31.0) for number in range(2, 9)]
        steps = [next_step(disks(a=9), [*views("a-1"), *each], DEAD_AFTER) for each in (silent[:-1], silent)]
        self.assertEqual(steps, [Add("a-8"), None])

    def test_broken_member(self):
        """A member that stays silent on a sound disk is made anew there if there is no other place."""
        self.assertEqual(next_step(disks(a=3), views("a-1", "a-2", "a-3", a2=31.0), DEAD_AFTER), Remove("a-2.m1"))
        self.assertEqual(settle(disks(a=3), views("a-1", "a-2", "a-3", a2=31.0))[0], ["a-1", "a-2", "a-3"])

    def test_leaving(self):
        """A disk that is retired gives its member away, unless that is the last one."""
        leaving = {"a-1": DiskView("a", is_leaving=True)}
        self.assertEqual(settle(disks(a=4) | leaving, views("a-1", "a-2", "a-3")), (["a-2", "a-3", "a-4"], 3))
        self.assertEqual(settle(disks(a=2) | leaving, views("a-1", "a-2"))[0], ["a-2"])
        self.assertIsNone(next_step(leaving, views("a-1"), DEAD_AFTER))

    def test_learner(self):
        """It votes only once it has caught up; one that cannot be reached is not made again and again."""
        behind = MemberView("a-2.m1", is_voter=False, is_caught_up=False)
        self.assertEqual(next_step(disks(a=2), [*views("a-1"), behind], DEAD_AFTER), Wait())
        self.assertIsNone(next_step(disks(a=2), [*views("a-1"), evolve(behind, silent_for=99.0)], DEAD_AFTER))

    def test_full_disks(self):
        """A disk that dfs has filled still takes a member.  A member leaves a disk that another program has filled, but
        only for one that has room."""
        full, overfull = DiskView("a", fullness=Fullness.NO_HEALING), DiskView("a", fullness=Fullness.OVERFULL)
        three = views("a-1", "a-2", "a-3")
        self.assertEqual(settle(disks(a=2) | {"a-3": full}, three[:2])[0], ["a-1", "a-2", "a-3"])
        self.assertEqual(settle(disks(a=4) | {"a-3": full}, three[:2])[0], ["a-1", "a-2", "a-4"])
        self.assertEqual(settle(disks(a=4) | {"a-1": overfull}, three), (["a-2", "a-3", "a-4"], 3))
        self.assertIsNone(next_step(disks(a=4) | {"a-1": overfull, "a-4": full}, three, DEAD_AFTER))

    def test_hands_off(self):
        """Nothing moves to a full disk, or while somebody's own member is among them."""
        overfull = DiskView("a", fullness=Fullness.OVERFULL)
        self.assertIsNone(next_step(disks(a=1) | {"a-2": overfull}, views("a-1"), DEAD_AFTER))
        self.assertIsNone(next_step(disks(a=3), [*views("a-1"), MemberView("meta-9")], DEAD_AFTER))

    @slow
    @settings(max_examples=150)
    @given(st.lists(st.integers(1, 3), min_size=1, max_size=4), st.data())
    def test_any_cluster(self, counts, data):
        """From anywhere, members come to rest on as many disks and machines as there are, up to three."""
        places = disks(**dict(zip("abcd", counts, strict=False)))
        first = data.draw(st.lists(st.sampled_from(sorted(places)), min_size=1, max_size=4, unique=True))
        found, _ = settle(places, views(*first))
        self.assertEqual(len(set(found)), min(3, len(places)))
        self.assertEqual(len({places[name].machine for name in found}), min(3, len(counts)))


class RuleTests(SynchronousTestCase):
    def test_each_condition(self):
        """The cases that tell whether a single condition of a rule holds."""
        dead, leaving = DiskView("a", is_alive=False), DiskView("a", is_leaving=True)
        overfull = DiskView("a", fullness=Fullness.OVERFULL)
        full_ssd = ssds("a", fullness=Fullness.OVERFULL)
        three, apart = ("a-1", "a-2", "a-3"), ("a-1", "b-1", "c-1")
        learner = MemberView("a-2.m1", is_voter=False)
        c_is_dead = {"c-1": DiskView("c", is_alive=False)}
        for places, members, expected in (
            # A full metadata disk keeps its member while that is the only one, or another is silent.
            (full_ssd, views("a-ssd1"), None),
            (disks(a=2) | full_ssd, views("a-1", "a-2", "a-ssd1", a1=1.0), None),
            # Nothing grows or spreads while a voter is silent or leaves.
            (disks(a=3), views("a-1", "a-2", a2=1.0), None),
            (disks(a=3) | ssds("a") | {"a-2": evolve(dead, is_excused=True)}, views(*three, a2=99.0), None),
            (disks(a=2) | full_ssd | {"a-2": leaving}, views("a-1", "a-2", "a-ssd1"), Remove("a-2.m1")),
            # A learner goes with its disk, but not while that disk is only silent.  It votes only while it answers.
            (disks(a=2) | {"a-2": leaving}, [*views("a-1"), learner], Remove("a-2.m1")),
            (disks(a=2) | {"a-2": dead}, [*views("a-1"), evolve(learner, silent_for=99.0)], Remove("a-2.m1")),
            (disks(a=2) | {"a-2": dead}, [*views("a-1"), evolve(learner, silent_for=1.0)], Wait()),
            # Without a free disk, the member of a forgotten one goes if it is one of three.
            (disks(a=2), views(*three, a3=99.0), Remove("a-3.m1")),
            (disks(a=1), views("a-1", "a-2", a2=99.0), None),
            (disks(a=3) | {"a-2": evolve(dead, is_excused=True)}, views(*three, a2=MACHINE_TIMEOUT + 1), None),
            # The member of a silent machine moves at once if that machine leaves, or if no other is crowded by it.
            (disks(a=2, b=1), views(*apart, c1=99.0), Add("a-2")),
            (disks(a=1, b=1, d=1) | c_is_dead, views(*apart, c1=99.0), Add("d-1")),
            # A member leaves a full disk only within its machine.
            (disks(a=1, b=2, c=1) | {"a-1": overfull}, views(*apart), None),
        ):
            self.assertEqual(next_step(places, members, DEAD_AFTER), expected, (places, members))


class PreparedTests(SynchronousTestCase):
    def test_prepared_disk_first(self):
        """A member that was made is not given up for one on an equally good disk, but it is for a better one."""
        self.assertEqual(next_step(disks(a=3), views("a-3"), DEAD_AFTER), Add("a-1"))
        self.assertEqual(next_step(disks(a=3), views("a-3"), DEAD_AFTER, {"a-2", "a-3"}), Add("a-2"))
        self.assertEqual(next_step(disks(a=3, b=1), views("a-3"), DEAD_AFTER, {"a-2"}), Add("b-1"))
        self.assertEqual(next_step(disks(a=3) | ssds("a"), views("a-3"), DEAD_AFTER, {"a-2"}), Add("a-ssd1"))
