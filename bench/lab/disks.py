"""A real file system on a loop device, with the faults that a test can inflict on it."""

import errno
import fcntl
import os
import shutil
import struct
import subprocess
from contextlib import ExitStack
from pathlib import Path

from bench.lab.network import NotPermitted

SIZE = 600 << 20
EXT4_IOC_SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2
LOOP_SET_STATUS64 = 0x4C04
LOOP_GET_STATUS64 = 0x4C05
LOOP_INFO_SIZE = 232
SIZE_LIMIT_OFFSET = 32  # of lo_sizelimit in struct loop_info64
SECTOR = 512
EXT4_OPTIONS = ("-m", "0", "-E", "lazy_itable_init=0")  # or the kernel writes to an idle disk for minutes


def run(*argv: str | Path) -> str:
    """Run a command, and return its output.  Raises CalledProcessError."""
    return subprocess.run(argv, check=True, capture_output=True, text=True).stdout.strip()


class LoopDisk:
    """A new file system, mounted at ``path`` until ``cleanup`` ends.  Raises NotPermitted.

    :param kind: its type, and any options for mkfs.
    """

    def __init__(self, folder: Path, name: str, cleanup: ExitStack, size: int = SIZE, kind: str = "ext4") -> None:
        self.path = folder / name
        self.image = folder / f"{name}.img"
        self.path.mkdir()
        kind, *options = kind.split()
        self._size = size
        self._mkfs = (
            f"mkfs.{kind}",
            *(() if kind == "exfat" else ("-q",)),
            *options,
            *(EXT4_OPTIONS if kind == "ext4" else ()),
        )
        try:
            self._format()
            self._attach()
        except (OSError, subprocess.CalledProcessError) as error:
            raise NotPermitted(f"a loop device needs root, losetup and mkfs.{kind}: {error}") from error
        cleanup.callback(self._detach)
        self._is_mounted = self._is_frozen = False
        self._options = "errors=remount-ro" if kind == "ext4" else "defaults"
        try:
            self.mount()
        except subprocess.CalledProcessError as error:
            raise NotPermitted(f"a loop device needs root and a kernel with {kind}: {error.stderr}") from error
        cleanup.callback(self.unmount)

    def _format(self) -> None:
        self.image.touch()
        os.truncate(self.image, self._size)
        run(*self._mkfs, self.image)

    def _attach(self) -> None:
        self.device = run("losetup", "--find", "--show", self.image)

    def _detach(self) -> None:
        if self.device:
            run("losetup", "--detach", self.device)
            self.device = ""

    def replug(self) -> None:
        """Mount it as after a boot: through a new device, so that nothing of the former mount is cached."""
        self.unmount()
        self._detach()
        if run("losetup", "--associated", self.image):
            # Another mount namespace or an open file holds the former mount.  Its device would still write stale blocks
            # into the image and break the file system, so it is left with an image of its own.
            copy = self.image.with_suffix(".new")
            run("cp", "--sparse=always", self.image, copy)
            copy.replace(self.image)
        self._attach()
        self.mount()

    def discard(self) -> None:
        """Free the disk's loop device and its space now, before the cleanup."""
        self.unmount()
        self._detach()
        self.image.unlink()

    def replace(self) -> None:
        """Mount an empty disk in its place.  It is another device, because a mount namespace may still hold this."""
        self.discard()
        self._format()
        self._attach()
        self.mount()

    def copy_from(self, original: LoopDisk) -> None:
        """Make this disk a block-for-block copy of a frozen disk, and mount it."""
        self.discard()
        run("cp", "--sparse=always", original.image, self.image)
        self._attach()
        self.mount()

    def mount(self) -> None:
        run("mount", "-o", self._options, self.device, self.path)
        self._is_mounted = True

    def unmount(self) -> None:
        """Unmount the disk lazily, so that it works even while files on it are open."""
        if self._is_mounted:
            run("umount", "--lazy", self.path)
            self._is_mounted = False

    def unmount_if_free(self) -> bool:
        """Try to unmount the disk.  Returns False while a file on it is open."""
        self._is_mounted = subprocess.run(["umount", self.path], check=False, capture_output=True).returncode != 0
        return not self._is_mounted

    def shut_down(self) -> None:
        """Shut the file system down, so that every read and write fails with EIO.

        Not every kernel can shut btrfs down.  Its device then shrinks to one sector, so that nothing more reaches the
        image.  What the kernel has cached can still be read.
        """
        assert self._is_mounted  # or it would hit the file system of the mount point
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        except OSError as error:
            if error.errno != errno.ENOTTY:
                raise
            self._shrink_device()
        finally:
            os.close(descriptor)

    def _shrink_device(self) -> None:
        """Limit the loop device to its first sector.  Not every losetup can do that to an attached device."""
        with Path(self.device).open("rb") as device:
            info = bytearray(LOOP_INFO_SIZE)
            fcntl.ioctl(device, LOOP_GET_STATUS64, info)
            struct.pack_into("Q", info, SIZE_LIMIT_OFFSET, SECTOR)
            fcntl.ioctl(device, LOOP_SET_STATUS64, info)

    def make_read_only(self) -> None:
        """Make the file system read-only, as the kernel does after an error.  `mount -o remount,ro` is refused while a
        file is open for writing.
        """
        Path("/sys/fs/ext4", Path(self.device).name, "trigger_fs_error").write_text("a test")

    def freeze(self) -> None:
        """Freeze the file system, so that every write waits until :meth:`thaw`."""
        assert self._is_mounted
        run("fsfreeze", "--freeze", self.path)
        self._is_frozen = True

    def thaw(self) -> None:
        if self._is_frozen:
            run("fsfreeze", "--unfreeze", self.path)
            self._is_frozen = False

    def pull(self) -> None:
        """Pull the plug: nothing more reaches the image, and the mount stays behind."""
        self.shut_down()

    def fill(self) -> Path:
        """Take all free space; returns the file that has it."""
        filler = self.path / "filler"
        size = self.image.stat().st_size
        subprocess.run(["fallocate", "--length", str(size), filler], check=False, capture_output=True)  # what fits
        return filler


class ExfatDisk(LoopDisk):
    """A disk with exFAT and clusters of 128 KiB, as shops sell them.  It is mounted by FUSE, which every kernel has."""

    def __init__(self, folder: Path, name: str, cleanup: ExitStack, size: int = SIZE) -> None:
        if not shutil.which("mount.exfat-fuse"):
            raise NotPermitted("a loop device needs root, and for exFAT the package exfat-fuse")
        super().__init__(folder, name, cleanup, size, "exfat -c 128K")

    def mount(self) -> None:
        run("mount.exfat-fuse", self.device, self.path)
        self._is_mounted = True

    def pull(self) -> None:
        self._shrink_device()
