"""Fills a cluster through every way in, and reads all that clients see of it: through S3, and through the mount."""

import hashlib
import os
import subprocess
from contextlib import contextmanager
from pathlib import Path
from random import Random
from unittest import SkipTest

from dfs.mount import fusermount
from dfs.mount.test.functional.mounts import need_fuse
from dfs.test.functional.served import is_running
from dfs.test.functional.test_sync_s3 import DESCRIBED, put_in_parts

OF_THE_ANSWER = "date", "x-amz-request-id", "x-amz-id-2", "connection"
NEW_AFTER_A_RESTORE = ("x-amz-version-id",)  # doc/backups.md names it
FOLDER_TIME_NS = 10**18


def has_fuse(case):
    Path(case.folder, "mount").mkdir(exist_ok=True)
    try:
        need_fuse(os.path.join(case.folder, "mount"))
    except SkipTest:
        return False
    return True


@contextmanager
def mounted(case):
    """A mount of the case's present cluster.  At the end it has stored all."""
    found = case.document("mount", "mount")
    try:
        yield Path(found["folder"])
    finally:
        subprocess.run([fusermount.PROGRAM, "-uzq", found["folder"]], check=True)
        case.until(lambda: not is_running(found["pid"]), "the end of the mount")


def fill_home(case, s3):
    """Make the bucket ``home``, with files from S3, `dfs put`, `dfs sync` and, if there is FUSE, the mount."""
    s3.create_bucket(Bucket="home")
    s3.put_object(Bucket="home", Key="s3/described", Body=b"1", Tagging="k=v", ChecksumAlgorithm="SHA256", **DESCRIBED)
    s3.put_object(Bucket="home", Key="s3/untyped.html", Body=b"2")
    put_in_parts(s3, "home", "s3/parts", Random(1).randbytes(5 << 20), b"end")

    site = Path(case.folder, "site")
    (site / "private").mkdir(parents=True, mode=0o700)
    (site / "index.html").write_text("<h1>Hello</h1>")
    (site / "private/notes.txt").write_text("notes")
    (site / "start").symlink_to("index.html")
    case.dfs("sync", str(site), "dfs:home/site")
    case.dfs("put", str(site / "index.html"), "home/put.html")
    case.dfs("put", "-", "home/taxes", data=b"a file, and later a folder")

    if has_fuse(case):
        with mounted(case) as top:
            (top / "home/mine").mkdir(mode=0o750)
            (top / "home/mine/log.txt").write_text("one\n")
            with open(top / "home/mine/log.txt", "a") as log:
                log.write("two\n")
            (top / "home/mine/log.txt").chmod(0o600)
            (top / "home").chmod(0o700)
            if os.geteuid() == 0:
                os.chown(top / "home", 1234, 1234)
            for folder in ("home/mine", "home/site/private"):
                os.utime(top / folder, ns=(FOLDER_TIME_NS, FOLDER_TIME_NS))


def objects_seen(s3):
    """Each bucket's time of creation, and each object's row in a listing, headers, tags and bytes."""
    seen = {}
    for bucket in s3.list_buckets()["Buckets"]:
        seen[bucket["Name"]] = {"made": bucket["CreationDate"]}
        for row in s3.list_objects_v2(Bucket=bucket["Name"]).get("Contents", ()):
            at = {"Bucket": bucket["Name"], "Key": row["Key"]}
            answer = s3.get_object(**at, ChecksumMode="ENABLED")
            headers = answer["ResponseMetadata"]["HTTPHeaders"]
            shown = {name: headers[name] for name in headers.keys() - {*OF_THE_ANSWER, *NEW_AFTER_A_RESTORE}}
            shown |= {"tags": s3.get_object_tagging(**at)["TagSet"], "listed": row}
            seen[f"{bucket['Name']}/{row['Key']}"] = shown | {"bytes": hashlib.sha256(answer["Body"].read()).digest()}
    return seen


def all_seen(case, s3):
    """What S3 shows, with the values of ``stat`` if there is FUSE.  A backup has only a folder's time that was set."""
    seen = objects_seen(s3)
    if not has_fuse(case):
        return seen
    with mounted(case) as top:
        for path in top.rglob("*"):
            stat = path.lstat()
            name = path.relative_to(top).as_posix()
            has_time = not path.is_dir() or stat.st_mtime_ns == FOLDER_TIME_NS
            values = {"mode": oct(stat.st_mode), "owner": (stat.st_uid, stat.st_gid), "size": stat.st_size}
            seen[f"stat {name}"] = values | {"time": stat.st_mtime_ns if has_time else None}
    return seen


def differences(source, restored):
    """The values that differ, as pairs by name and field."""
    found = {}
    for name in source.keys() | restored.keys():
        ours, theirs = source.get(name, {}), restored.get(name, {})
        for field in ours.keys() | theirs.keys():
            if ours.get(field) != theirs.get(field):
                found[name, field] = ours.get(field), theirs.get(field)
    return found
