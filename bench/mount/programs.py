"""Real programs work on one mount, and a second mount checks what the cluster has.

python -m bench.mount.programs
"""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from bench.mount import mounted
from dfs.test.harness import ServeCluster

FILES = ["api.py", *(f"{top}/{n % 3}/{'x' * n}" for top in ("small", "admin", "other") for n in range(1, 11))]
SCRIPTS = {
    "tar": "tar c tree > tree.tar; tar xf tree.tar -C a; tar df tree.tar -C b",
    "rsync": """rsync -a tree/ a/rsync; echo more >> tree/api.py; rsync -a --inplace tree/ a/rsync
        rsync -a b/rsync/ back; changes=$(rsync -acni --delete tree/ back); test -z "$changes" """,
    "git": """git() { command git -c user.name=n -c user.email=n@example.org "$@"; }
        cp -a tree a/git; cd a/git; git init -q; git add .; git commit -qm one
        git checkout -qb other; git mv small little; git rm -qr admin; git commit -qm two; git checkout -q -; git gc -q
        cd ../..; git -C b/git fsck --strict; git -C b/git diff --exit-code
        git clone -q b/git clone; diff -r -x .git -x empty tree clone; rm -rf a/git""",
    "vim": """echo 0 > a/text
        for copy in yes no; do vim -Nesu NONE -i NONE "+set backupskip= backupcopy=$copy" '+s/$/1/' +wq a/text; done
        test "$(cat b/text)" = 011""",
    "sqlite3": """for mode in delete wal; do
            sqlite3 a/$mode.db "pragma journal_mode=$mode; create table t(b)"
            add() { for n in $(seq 20); do
                sqlite3 -cmd '.timeout 60000' a/$mode.db 'insert into t values (randomblob(20000))'; done; }
            add & add; wait $!; sqlite3 a/$mode.db 'delete from t where rowid % 2; vacuum'
            test "$(sqlite3 b/$mode.db 'pragma integrity_check; select count(*) from t' | xargs)" = 'ok 20'
        done""",
    "cat, while all servers are killed": """head -c 30M /dev/urandom > large
        { head -c 20M large; kill -9 $STORAGE; tail -c 10M large; } | cat > a/large
        cmp large b/large""",
}
"""By the program that each needs.  ``a`` and ``b`` are the mounts."""


def main() -> int:
    failed = False
    with ServeCluster() as cluster, ExitStack() as mounts:
        served = cluster.serve_new(3, DFS_READ_GRACE="0")
        for name in "ab":
            mounts.enter_context(mounted(cluster, name))
        tree = Path(cluster.folder, "tree")
        for name in FILES:
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            (tree / name).write_bytes(name.encode() * len(name) ** 2)
        (tree / "empty").mkdir(0o700)
        (tree / "link").symlink_to("api.py")
        (tree / "a größer one").write_bytes(os.urandom(9 << 20))
        cluster.environment["STORAGE"] = str(served.pid_of("storage"))
        for name, script in SCRIPTS.items():
            if not shutil.which(name.partition(",")[0]):
                print(f"{name}: not installed")
                continue
            done = subprocess.run(
                ["bash", "-exo", "pipefail", "-c", script], cwd=cluster.folder, input="", capture_output=True,
                env=cluster.environment, text=True, check=False, timeout=600,
            )  # fmt: skip
            failed |= bool(done.returncode)
            print(f"{name}: FAILED\n{done.stdout}{done.stderr[-2000:]}" if done.returncode else f"{name}: ok")
        print(Path(cluster.folder, "state/mount.log").read_text(), end="")
    return failed


if __name__ == "__main__":
    sys.exit(main())
