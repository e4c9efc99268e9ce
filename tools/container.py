#!/opt/dfs/bin/python -I
"""The entry point of the container image.  It is also the image's `dfs` and `minio` commands.

It takes a whole command, MinIO's command, or just the flags of `dfs serve`. It chooses the disks if none is named, and
runs the real `dfs` as the user who owns the volumes.

Only an empty folder ever gets another owner. A server leaves its address in the file GATEWAY for the health check, and
commands of `docker exec` run as the owner of that file.
"""

import os
import pwd
import re
import signal
import sys
from collections.abc import Sequence
from contextlib import chdir, suppress
from pathlib import Path
from typing import NoReturn

lazy from dfs.cli.connect import settings_of
lazy from dfs.cli.errors import UsageError
lazy from dfs.cli.minio_command import CERTIFICATES, prepared_buckets, translate
lazy from dfs.cli.minio_environment import BUCKETS, VOLUMES, read_variables
lazy from dfs.cli.parse import parse
lazy from dfs.client import logins
lazy from dfs.protocol.security.logins import FIRST_USER_KEY
lazy from dfs.runtime.disk_names import BESIDE_MINIO, DISK_FILE
lazy from dfs.runtime.errors import CommandFailed, SettingError
lazy from dfs.runtime.options import DISK_KEY_FILE
lazy from dfs.serve import mounts, volumes
lazy from dfs.serve.mounts import file_system_of
lazy from dfs.serve.system import MINIO_FOLDER
lazy from dfs.serve.volumes import BITNAMI

SHARED_MEMORY = Path("/dev/shm")  # writable with a read-only root too
GATEWAY = SHARED_MEMORY / "dfs-gateway"
SETTINGS = SHARED_MEMORY / "dfs-settings"  # holds the saved logins of a server with a disk key
HOME = "/var/lib/dfs"  # the image's working folder; that of MinIO's image is /
DEFAULT_DISK = "data"  # in the image's own volume
USUAL_VOLUMES = re.compile(r"/data\d*")
MINIO_CERTIFICATES = os.path.expanduser("~root/.minio/certs/public.crt"), "/certs/public.crt"
MOVE = """\
{first} holds MinIO's data, which dfs cannot read. Nothing was changed. To move the files:
  1. Give this service the image that it had. If that can no longer be pulled, `docker image ls` may still list it;
     otherwise see `docker run --rm THIS-IMAGE dfs manual containers if-minios-image-is-gone`.
  2. Add a service `dfs` with this image, the same root user and password, other ports, and a new volume at /data.
  3. docker compose exec -e AWS_ACCESS_KEY_ID=ROOT-USER -e AWS_SECRET_ACCESS_KEY=ROOT-PASSWORD dfs \\
         dfs import http://MINIO-SERVICE:9000
Without room for a second copy, give `dfs` the volumes of MinIO and the command `dfs serve {hidden}`,
and add --move to the import."""
EARLIER_CLUSTER = """\
{disk} holds a cluster, and this command would start a new, empty one. Leave the command out, or move the
files as `docker run --rm THIS-IMAGE dfs manual containers` shows.
If they are not needed, remove the container and that volume."""
LOCAL_CLUSTER = "dfs-cluster/cluster.toml"  # the image of 0.2.0 kept its files in such a cluster
COPY_OUT = "dfs cluster up --no-gateway && dfs sync dfs: /files; dfs cluster down"
OPEN_LOCAL_CLUSTER = """\
this volume holds a cluster of dfs 0.2.0, which `dfs serve` cannot run. Nothing was changed. To move the files:
  1. Stop this container. Make a folder for them: mkdir files && sudo chown {owner} files
  2. docker run --rm --user {owner} -v THIS-VOLUME:{home} -v "$PWD/files:/files" THIS-IMAGE \\
         sh -c '{copy_out}'
  3. Start this image with a new volume, and store the files there with `dfs sync files dfs:`.
Keep this volume until you have checked the files. Add the users again, because they are not copied."""
type Owner = tuple[int, int]


def owner_of(path: Path) -> Owner:
    status = path.stat()
    return status.st_uid, status.st_gid


def is_empty(folder: Path) -> bool:
    try:
        return set(os.listdir(folder)) <= {"lost+found"}
    except OSError:  # dfs will say what is wrong with it
        return False


def choose_owner(folders: Sequence[Path], default: Owner) -> Owner:
    """Choose the user that the server runs as: the owner of the stored data, or else that of a volume.  Empty volumes
    are given to this user.
    """
    keys = [key for folder in folders if os.path.exists(key := folder / "cluster.key")]
    volumes = [next(filter(os.path.exists, (folder, *folder.parents))) for folder in folders]
    # A mistyped path must not make it root, which could store the files in the container itself.
    volumes = [each for each in volumes if file_system_of(os.path.realpath(each)).mount != "/"]
    empty = list(filter(is_empty, volumes))
    fixed = [owner_of(path) for path in (*keys, *volumes) if path not in empty]
    owner = next(iter(fixed or [each for each in map(owner_of, empty) if each[0] not in (0, default[0])]), default)
    for volume in empty:
        if owner[0] not in (0, owner_of(volume)[0]):
            try:
                os.chown(volume, *owner)
            except OSError:  # a network share, or no CAP_CHOWN
                if not fixed:
                    return owner_of(volume)
    return owner


def refuse(message: str, code: int = 2) -> NoReturn:
    print(f"dfs: {message}", file=sys.stderr)
    sys.exit(code)


def refuse_local_cluster() -> None:
    """Say how to get the files out of a volume of 0.2.0, if this is one.  A new cluster beside it would hide them."""
    if os.path.exists(LOCAL_CLUSTER):
        user, group = owner_of(Path(LOCAL_CLUSTER))
        refuse(OPEN_LOCAL_CLUSTER.format(owner=f"{user}:{group}", home=HOME, copy_out=COPY_OUT))


def has_disk(folder: str) -> bool:
    return os.path.exists(f"{folder}/{DISK_FILE}")


def unnamed_disks() -> list[str]:
    """Choose the disks if the command names none.  Volumes at the usual paths are used if they have the data, or if the
    default disk would vanish with the container.
    """
    if has_disk(DEFAULT_DISK):
        return [DEFAULT_DISK]
    bitnami = [volumes.BITNAMI] if mounts.file_system_of(volumes.BITNAMI).mount != "/" else []
    usual = sorted(map(disk_in, [*bitnami, *filter(USUAL_VOLUMES.fullmatch, mounts.mount_points())]))
    if usual and (any(map(has_disk, usual)) or volumes.goes_with_container(mounts.file_system_of(os.getcwd()))):
        return usual
    return [DEFAULT_DISK]


def disk_in(volume: str) -> str:
    """Return the path of the disk in a volume.  That is a folder in it after a move from MinIO, or beside bucket
    folders that were prepared for MinIO; otherwise the volume itself.
    """
    inner = f"{volume}/{BESIDE_MINIO}"
    return inner if os.path.isdir(inner) or prepared_buckets(volume) is not None else volume


def ask_for_buckets(folders: Sequence[str]) -> None:
    """Have the server create a bucket for each empty folder that was prepared for MinIO beside these disks."""
    volumes = [os.path.dirname(each) for each in folders if os.path.basename(each) == BESIDE_MINIO]
    if names := ",".join(name for volume in volumes for name in prepared_buckets(volume) or ()):
        print(f"dfs: the empty folders in {volumes[0]} are added to {BUCKETS}: {names}", file=sys.stderr)
        os.environ[BUCKETS] = f"{os.environ.get(BUCKETS, '')},{names}"


def minio_folder() -> str:
    """The folder in which MinIO would run."""
    return "/" if os.getcwd() == HOME else os.getcwd()


def refuse_minio_data(folders: Sequence[str]) -> None:
    if all(os.path.isdir(f"{folder}/{MINIO_FOLDER}") for folder in folders):
        refuse(MOVE.format(first=folders[0], hidden=" ".join(f"{folder}/{BESIDE_MINIO}" for folder in folders)))


def adopt_variables() -> None:
    """Replace MinIO's environment variables by their resolved values, including those from MinIO's file of variables.
    The user that serves may be unable to read that file, and would let it win over what is added here.
    """
    try:
        with chdir(minio_folder()):
            variables = read_variables(os.environ)
    except UsageError as error:
        refuse(f"{error}; {error.hint}")

    for name in [name for name in os.environ if name.startswith("MINIO_")]:
        del os.environ[name]
    for name, value in variables.items():
        if name.startswith("MINIO_"):
            os.environ[name] = value
        else:
            print(f"dfs: {name} in MinIO's file of variables is not used", file=sys.stderr)


def from_minio(argv: list[str]) -> list[str]:
    """Translate the arguments of `minio server` to those of `dfs`.

    :param argv: what follows `minio server`.
    """
    for path in filter(os.path.exists, MINIO_CERTIFICATES):
        refuse(f"MinIO would serve HTTPS with {path}; {CERTIFICATES}")
    adopt_variables()
    try:
        found = translate(argv, os.environ.pop(VOLUMES, ""), minio_folder())
    except UsageError as error:
        refuse(f"{error}; {error.hint}")
    for flag in found.dropped:
        print(f"dfs: MinIO's {flag} is not needed", file=sys.stderr)
    disks = list(map(disk_in, found.folders))
    if disks and has_disk(DEFAULT_DISK) and not any(map(has_disk, disks)):
        refuse(EARLIER_CLUSTER.format(disk=os.path.abspath(DEFAULT_DISK)))
    ask_for_buckets(disks)
    return ["serve", *found.flags, *disks]


def argv_of(program: str, argv: list[str]) -> list[str]:
    """Return the arguments for `dfs` that this call of the image stands for.  Any other program is run at once."""
    program = "entry" if program == "docker-entrypoint.sh" else program  # that of MinIO's image
    if program == "entry" and argv == ["dfs", "serve", DEFAULT_DISK]:  # the command of earlier images
        argv = []
    if program == "entry" and argv[:1] in (["dfs"], ["minio"]):
        program, *argv = argv
    if program != "dfs" and argv[:1] == ["server"]:
        return from_minio(argv[1:])
    if program == "minio":
        refuse("this image takes only `minio server`; see `dfs --help` for the rest")
    if argv[:2] == ["cluster", "run"]:  # the command of that volume's image, which a compose file may repeat
        refuse_local_cluster()
    if program == "dfs" or argv[:1] in (["serve"], ["--version"]):
        return argv
    if argv and not argv[0].startswith("-"):
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, which the program would inherit
        try:
            os.execvp(argv[0], argv)
        except OSError as error:
            refuse(f"cannot run {argv[0]}: {error.strerror}", 127)
    refuse_local_cluster()
    return ["serve", *argv]


def read_command(argv: list[str]) -> tuple[list[str], list[Path], str]:
    """Parse the arguments of `dfs`.  Returns the arguments to run and, if they start a server, its folders and the
    address of its gateway.
    """
    if argv[:1] != ["serve"] or not {"-h", "--help"}.isdisjoint(argv):
        return argv, [], ""
    adopt_variables()
    for is_named in (True, False):
        with suppress(UsageError):  # the real command prints it
            options = parse(tried := argv if is_named else ["serve", *unnamed_disks(), *argv[1:]])
            refuse_minio_data(options.names)
            if not any(map(has_disk, options.names)):
                refuse_local_cluster()
            if not is_named:
                ask_for_buckets(options.names)
            if options.names == [disk_in(BITNAMI)] and not options.console:
                tried = [*tried, "--console=9001"]
            host = options.address or "127.0.0.1"
            gateway = options.gateway or "9000"
            if ":" not in gateway:
                gateway = f"[{host}]:{gateway}" if ":" in host else f"{host}:{gateway}"
            return tried, [Path(each) for each in (*options.names, options.metadata) if each], gateway
    return argv, [], ""


def become(user: int, group: int) -> None:
    try:
        os.setgroups([each for each in os.getgroups() if each])  # those of --group-add stay
        os.setgid(group)
        os.setuid(user)
    except OSError as error:
        sys.exit(f"dfs: cannot become user {user}: {error.strerror}; start the container with --user {user}:{group}")


def find_writable_folders() -> None:
    """Point HOME (for the saved login) and TMPDIR to shared memory if the usual folders are not writable."""
    home = Path(os.environ.get("HOME", "/"))
    if not os.access(home / ".config" if os.path.exists(home / ".config") else home, os.W_OK):
        os.environ["HOME"] = str(SHARED_MEMORY / f"dfs-{os.getuid()}")
    if not os.access("/tmp", os.W_OK):
        os.environ.setdefault("TMPDIR", str(SHARED_MEMORY))


def has_disk_key(argv: list[str]) -> bool:
    """Whether the server that these arguments start has a disk key."""
    try:
        return bool(settings_of(parse(argv))[DISK_KEY_FILE])
    except CommandFailed, SettingError:  # the real command prints it
        return False


def keep_login_in_memory() -> None:
    """Make SETTINGS, and delete the logins of admin that earlier starts have saved in the home folder.  That is on a
    volume, where a login would give a thief what the disk key hides.
    """
    SETTINGS.mkdir(mode=0o700, exist_ok=True)
    for path in Path(logins.path_of(b"")).parent.glob("*.login"):
        with suppress(SettingError):  # a damaged file is no login
            if (login := logins.read(str(path))) and login.key < FIRST_USER_KEY:
                path.unlink()


def main() -> None:
    argv, folders, gateway = read_command(argv_of(Path(sys.argv[0]).name, sys.argv[1:]))
    if os.getuid() == 0:
        account = pwd.getpwnam("dfs")
        owner = account.pw_uid, account.pw_gid
        if folders:
            owner = choose_owner(folders, owner)
        elif GATEWAY.exists():
            owner = owner_of(GATEWAY)
        elif os.path.exists(saved := Path.home() / ".config"):
            owner = owner_of(saved)
        if owner[0]:
            become(*owner)
    find_writable_folders()
    if "XDG_CONFIG_HOME" not in os.environ:
        if gateway and has_disk_key(argv):
            keep_login_in_memory()
        if SETTINGS.exists():  # for the commands of `docker exec` too
            os.environ["XDG_CONFIG_HOME"] = str(SETTINGS)
    if gateway and not ("--recover" in argv and GATEWAY.exists()):  # that only asks the server that runs
        try:
            GATEWAY.write_text(f"{gateway}\n")
        except OSError as error:
            print(f"dfs: cannot write {GATEWAY}: {error.strerror}; the health check needs DFS_GATEWAY", file=sys.stderr)
    command = str(Path(sys.executable).with_name("dfs"))
    os.execv(command, [command, *argv])


if __name__ == "__main__":
    main()
