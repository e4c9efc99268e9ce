"""The files and folders that a NAS, a Mac or Windows leaves in every folder that it visits.  Pure.

They reach all disks alike, so one that stopped a server would stop them all.  ``IDisk.list_folder`` leaves them out.
No server therefore reads, counts, moves or refuses them, and a folder that has nothing else is empty.
"""

NAMES = frozenset((
    "@eaDir", "@tmp", "#recycle", "#snapshot",  # Synology
    ".@__thumb", ".@__qini", ".@__desc", "@Recycle", "@Recently-Snapshot", ".streams",  # QNAP
    ".DS_Store", ".localized", ".Spotlight-V100", ".fseventsd", ".Trashes", ".TemporaryItems", "Icon\r",  # macOS
    ".DocumentRevisions-V100", ".VolumeIcon.icns", ".metadata_never_index", ".apdisk",
    ".AppleDouble", ".AppleDB", ".AppleDesktop", "Network Trash Folder", "Temporary Items",  # Netatalk
    "Thumbs.db", "thumbs.db", "ehthumbs.db", "desktop.ini", "Desktop.ini",  # Windows
    "$RECYCLE.BIN", "System Volume Information",
    ".directory", ".recycle", ".wdmc",  # KDE, Samba, Western Digital
))  # fmt: skip
PREFIXES = ("._", ".Trash-", ".smbdelete", ".fuse_hidden", ".nfs")
SUFFIXES = ("@SynoEAStream", "@SynoResource", ":Zone.Identifier")


def is_clutter(name: str) -> bool:
    """Whether an entry of a folder was left there by a NAS or a desktop.  dfs gives no file such a name."""
    return name in NAMES or name.startswith(PREFIXES) or name.endswith(SUFFIXES)
