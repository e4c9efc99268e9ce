"""The table of the actions of `dfs mirror`."""

from dfs.cli.command import Action
from dfs.cli.mirror import copying, records, restoring, targets, testing

MIRROR = (
    Action("add", "Add a mirror of all buckets and users, or of one bucket.", records.ADD),
    Action("list", "Show the mirrors, and how far behind each is.", records.LIST, "ls"),
    Action("change", "Change a mirror's target or its keys, or leave buckets out.", targets.CHANGE),
    Action("remove", "Remove a mirror. Its target keeps its files.", records.REMOVE, "rm"),
    Action("run", "Copy the folder to a target, and keep it current.", copying.RUN),
    Action("check", "Read the folder and its copy, and list what differs.", copying.CHECK),
    Action("test", "Try a restore: the key, the users and a sample of files. It changes nothing.", testing.TEST),
    Action("prune", "Delete the files at the target that the source lacks.", copying.PRUNE),
    Action("confirm", "Let a mirror carry out the deletes that it holds back.", records.CONFIRM),
    Action("exempt", "Mark a bucket as needing no backup.", records.EXEMPT),
    Action("promote", "Use a copy in this cluster in place of its source.", restoring.PROMOTE),
    Action("restore", "Fetch from a copy: lost files, a folder, a bucket or everything.", restoring.RESTORE),
    Action("times", "List the earlier times of a copy that a restore can take.", restoring.TIMES_KEPT),
)
