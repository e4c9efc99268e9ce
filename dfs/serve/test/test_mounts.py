"""What the system tells of a drive."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.serve.mounts import find, hardware_of


class DeviceTests(SynchronousTestCase):
    def test_partitions(self):
        """Partitions of one drive are one device, also with btrfs, whose device numbers are not those of a drive."""
        system = Path(self.mktemp()).resolve()
        for folder in ("class/block", "dev/block"):
            (system / folder).mkdir(parents=True)
        for name, number in (("x/x1", "8:1"), ("x/x2", "8:2"), ("x/x3", "8:3"), ("y/y1", "8:17")):
            (system / name).mkdir(parents=True)
            (system / name / "partition").touch()
            for link in (f"class/block/{Path(name).name}", f"dev/block/{number}"):
                (system / link).symlink_to(system / name)
        mounts = {
            "/a": ("8:1", "ext4 /dev/root", str(system / "x")),
            "/b": ("0:41", "btrfs /dev/x2", str(system / "x")),
            "/c": ("0:42", "btrfs /dev/x3", str(system / "x")),
            "/d": ("0:43", "btrfs /dev/y1", str(system / "y")),
            "/e": ("0:44", "btrfs /dev/gone", "0:44"),
            "/f": ("0:45", "tmpfs x1", "0:45"),
        }
        lines = "".join(f"30 1 {number} / {path} rw - {source} rw\n" for path, (number, source, _) in mounts.items())
        for path, (_, _, device) in mounts.items():
            self.assertEqual(find(lines, path, str(system)).device, device, path)

    def test_volumes(self):
        """An encrypted logical volume lies on the drives at the bottom of the stack."""
        system = Path(self.mktemp()).resolve()
        for folder in ("dev/block", "x/x1", "y", "dm-0/slaves", "dm-1/slaves"):
            (system / folder).mkdir(parents=True)
        (system / "x/x1/partition").touch()
        links = {"dev/block/253:1": "dm-1", "dm-1/slaves/dm-0": "dm-0", "dm-0/slaves/x1": "x/x1", "dm-0/slaves/y": "y"}
        for link, target in links.items():
            (system / link).symlink_to(system / target)
        found = find("30 1 253:1 / /a rw - ext4 /dev/mapper/a rw", "/a", str(system))
        self.assertEqual(found.drives, {str(system / "x"), str(system / "y")})

    def test_bcache(self):
        """The SSD of a bcache is among a disk's drives only while it may hold the only copy of something."""
        system = Path(self.mktemp()).resolve()
        for folder in ("dev/block", "bcache0/slaves", "hdd/bcache", "ssd/ssd1/bcache/set"):
            (system / folder).mkdir(parents=True)
        (system / "ssd/ssd1/partition").touch()
        for link, target in {
            "dev/block/252:0": "bcache0",
            "bcache0/bcache": "hdd/bcache",
            "bcache0/slaves/hdd": "hdd",
            "bcache0/slaves/ssd1": "ssd/ssd1",
        }.items():
            (system / link).symlink_to(system / target)

        for mode, state, drives in (
            ("[writethrough] writeback writearound none", "clean", ["hdd"]),
            ("writethrough writeback [writearound] none", "clean", ["hdd"]),
            ("[writethrough] writeback writearound none", "dirty", ["hdd", "ssd"]),
            ("writethrough [writeback] writearound none", "clean", ["hdd", "ssd"]),
        ):
            (system / "hdd/bcache/cache_mode").write_text(f"{mode}\n")
            (system / "hdd/bcache/state").write_text(f"{state}\n")
            found = find("30 1 252:0 / /a rw - ext4 /dev/bcache0 rw", "/a", str(system))
            self.assertEqual(found.drives, {str(system / drive) for drive in drives}, (mode, state))


class HardwareTests(SynchronousTestCase):
    def test_sources(self):
        """Model, serial number and whether it spins come from udev or the kernel, also through an encrypted volume."""
        root = Path(self.mktemp()).resolve()
        for name, content in {
            "sda/dev": b"8:0\n",
            "sda/device/model": b"WDC WD40EFRX-68N\n",
            "sda/queue/rotational": b"1\n",
            "nvme0n1/queue/rotational": b"0\n",
            "sda/sda1/partition": b"1\n",
            "udev/b8:0": b"S:disk/by-id/x\nE:ID_MODEL=WDC_WD40EFRX-68N32N0\nE:ID_SERIAL_SHORT=WD-7K1\n",
            "sdb/device/model": b"ST4000VN008     \n",
            "sdb/device/vpd_pg80": b"\x00\x80\x00\x0c    ZGY0\xff123",
            "nvme0n1/device/serial": b"S4EW  \n",
            "dm-0/dev": b"253:0\n",
        }.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_bytes(content)
        (root / "dm-0/slaves").mkdir()
        (root / "dm-0/slaves/sda1").symlink_to("../../sda/sda1")
        for device, expected in (
            ("sda", ("WDC WD40EFRX-68N32N0", "WD-7K1", True)),
            ("dm-0", ("WDC WD40EFRX-68N32N0", "WD-7K1", True)),
            ("sdb", ("ST4000VN008", "ZGY0\ufffd123", False)),
            ("nvme0n1", ("", "S4EW", False)),
            ("gone", ("", "", False)),
        ):
            self.assertEqual(hardware_of(str(root / device), str(root / "udev")), expected)
        self.assertEqual(hardware_of("zfs:tank"), ("", "", False))
