"""Which empty folders become disks."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.file_systems import listed_in_fstab
from dfs.serve.admission import Surroundings, objection, replaced_by
from dfs.serve.contents import read_folder
from dfs.serve.mounts import FileSystem, find
from dfs.serve.record import KnownDisk
from dfs.serve.system import RealSystem

ROOT = FileSystem("/", "system")
MOUNTINFO = r"""20 1 0:901 / / rw - ext4 /dev/root rw
21 20 0:902 / /srv/my\040disk rw shared:1 - xfs /dev/x rw
22 20 0:903 / /pool/a rw - zfs tank/a rw
23 20 0:904 / /pool/b rw - zfs tank/b rw
24 20 0:905 / /hidden/below rw - ext4 /dev/y rw
25 20 0:906 / /hidden rw - ext4 /dev/z rw
"""


def refusal(path, *arguments, **options):
    return objection(path, *arguments, **options).message(path)


def own(path):
    return FileSystem(path, path)


class AdmissionTests(SynchronousTestCase):
    def test_new_disks(self):
        """A plain folder, a mounted disk and a folder in one are taken, also in the place of a disk that died."""
        dead = Surroundings({"/srv/a": own("/srv/a")}, [KnownDisk("/srv/b", "/srv/b")], ["/srv/b"], ["/srv/a"])
        self.assertIsNone(objection("/var/data", False, ROOT, Surroundings({})))
        self.assertIsNone(objection("/srv/b", True, own("/srv/b"), dead))
        self.assertIsNone(objection("/srv/c/dfs", False, own("/srv/c"), dead))

    def test_empty_mount_points(self):
        """Each sign that a disk belongs there keeps a folder from being used, unless the user insists."""
        for path, around in (
            ("/mnt/disk1", Surroundings({})),
            ("/srv/a", Surroundings({}, mount_points=["/srv/a"])),
            ("/srv/a/dfs", Surroundings({}, mount_points=["/srv/a"])),
            ("/srv/a", Surroundings({}, named_mounts=["/srv/b"])),
            ("/srv/a", Surroundings({}, [KnownDisk("/srv/a", "/srv/a")])),
            ("/elsewhere/x", Surroundings({}, [KnownDisk("/srv/a", "/srv/a")])),
        ):
            self.assertIn("should be mounted", refusal(path, True, ROOT, around), (path, around))
            self.assertIsNone(objection(path, True, ROOT, around, any_folder=True))

    def test_after_a_replacement(self):
        """The cluster forgets a replaced disk only after the repair.  Meanwhile `dfs serve --install` takes the same
        folders that the service will take afterwards, because it must give them to the service's user.
        """
        around = Surroundings({}, [KnownDisk("/mnt/a", "/mnt/a", is_replaced=True)])
        self.assertIsNone(objection("/srv/ssd", False, ROOT, around))
        self.assertIn("should be mounted", refusal("/mnt/a", True, ROOT, around))

    def test_folder_inside_a_replaced_disk(self):
        """The owner is asked for a disk only while none is mounted."""
        around = Surroundings({}, [KnownDisk("/srv/a/dfs", "/srv/a")])
        self.assertIn("mount its disk", refusal("/srv/a/dfs", False, ROOT, around))
        self.assertIn("mkdir", refusal("/srv/a/dfs", False, own("/srv/a"), around))
        self.assertIsNone(objection("/srv/a/dfs", True, own("/srv/a"), around))

    def test_volumes_of_a_container(self):
        """The host's empty mount point is refused.  A new disk, subvolume or volume is taken."""
        for former, root, options, is_refused in (
            ("/", "/srv/a", "rw", True),
            ("/dfs", "/srv/a/dfs", "rw", True),
            ("", "/mnt/a", "rw", True),
            ("", "/@/mnt/a", "rw,subvol=/@", True),
            ("/", "/", "rw", False),
            ("/dfs", "/dfs", "rw", False),
            ("/", "/@data", "rw,subvol=/@data", False),
            ("/volumes/pvc-1", "/volumes/pvc-2", "rw", False),
            ("/volumes/pvc-1", "/", "rw", False),
            ("", "/srv/plain", "rw", False),
        ):
            found = find(f"21 20 0:902 {root} /data rw - btrfs x {options}", "/data")
            noted = Surroundings({}, [KnownDisk("/data", "/data", root=former)])
            for around in (noted, Surroundings({}, roots={"/data": former})):
                self.assertEqual(bool(objection("/data", True, found, around)), is_refused, (former, root))
                self.assertIsNone(objection("/data", True, found, around, any_folder=True))

    def test_missing_folder(self):
        """The folder of a known disk is never made again."""
        around = Surroundings({}, [KnownDisk("/var/a", "/")])
        self.assertIn("is missing", refusal("/var/a", False, ROOT, around, any_folder=True))

    def test_one_file_system(self):
        """Two folders of one file system are one disk."""
        self.assertIn("same disk as /var/a", refusal("/var/b", True, ROOT, Surroundings({"/var/a": ROOT})))

    def test_replacing(self):
        """A new disk replaces the one of its path, or one that is no longer named, but none that is still expected."""
        absent = {"m-1": KnownDisk("/a", "/a"), "m-2": KnownDisk("/b", "/b")}
        self.assertEqual(replaced_by("/b", absent, ["/b"]), "m-2")
        self.assertEqual(replaced_by("/c", absent, ["/a", "/c"]), "m-2")
        self.assertEqual(replaced_by("/c", absent, ["/a", "/b", "/c"]), "")

    def test_mount_table(self):
        """The mount that is seen counts, names are unescaped, and the data sets of a pool are one disk."""
        for path, mount in (("/srv/my disk/x", "/srv/my disk"), ("/srv/my disk2", "/"), ("/hidden/below", "/hidden")):
            self.assertEqual(find(MOUNTINFO, path).mount, mount)
        self.assertEqual(find(MOUNTINFO, "/pool/a").device, find(MOUNTINFO, "/pool/b").device)
        self.assertNotEqual(find(MOUNTINFO, "/hidden").device, find(MOUNTINFO, "/").device)

    def test_fstab(self):
        """Comments, swap and the root are no places for disks."""
        path = Path(self.mktemp())
        path.write_text("# x /old\nUUID=1 / ext4\nUUID=2 none swap\n\nLABEL=d /srv/my\\040disk/ xfs nofail 0 2\n")
        self.assertEqual(listed_in_fstab(str(path)), {"/srv/my disk"})


class MinioTests(SynchronousTestCase):
    def test_drives_of_minio(self):
        """Only .dfs is taken on a drive of MinIO, whether the folder exists or not, and it is named ever after."""
        drive = Path(self.mktemp()).resolve()
        for name in ".minio.sys", "empty":
            (drive / name).mkdir(parents=True)
        for name in "", "dfs", "empty", "bucket/.dfs":
            self.assertIn(f"{drive}/.dfs", read_folder(RealSystem(), str(drive / name), None).problem)
        self.assertTrue(read_folder(RealSystem(), f"{drive}/.dfs", None).is_empty)
        (drive / ".minio.sys").rename(drive / ".dfs")
        self.assertIn(f"use {drive}/.dfs", read_folder(RealSystem(), str(drive), None).problem)
