"""What the system tells of a drive."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.serve.mounts import hardware_of


class HardwareTests(SynchronousTestCase):
    def test_sources(self):
        """Model and serial number come from udev, or else from the kernel, also through an encrypted partition."""
        root = Path(self.mktemp()).resolve()
        for name, content in {
            "sda/dev": b"8:0\n",
            "sda/device/model": b"WDC WD40EFRX-68N\n",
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
            ("sda", ("WDC WD40EFRX-68N32N0", "WD-7K1")),
            ("dm-0", ("WDC WD40EFRX-68N32N0", "WD-7K1")),
            ("sdb", ("ST4000VN008", "ZGY0\ufffd123")),
            ("nvme0n1", ("", "S4EW")),
            ("gone", ("", "")),
        ):
            self.assertEqual(hardware_of(str(root / device), str(root / "udev")), expected)
        self.assertEqual(hardware_of("zfs:tank"), ("", ""))
