"""Lists the commands that are allowed while a fork (split brain) is unresolved.  Database.propose refuses all others,
whoever proposes them.

The other branch may need what this one would end, forget or convert away.  A client's changes go on, because they only
alter records: no order to delete leaves the leader meanwhile.  Of the rest, only what is named here goes on, so a new
command is held until somebody has shown that it is harmless.
"""

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.table import is_change
from dfs.protocol import messages as m

_STORING = (
    c.CreateUpload, c.CreateUploads, c.ResumeUpload, c.AllocateChunks, c.ReplaceChunk, c.LowerQuorum, c.ReserveRange,
    c.BeginMultipart, c.CommitFile, m.CommitChunks, m.CodedCommit, m.KeepBackup,
)  # fmt: skip
_GIVEN_UP_BY_THE_WRITER = (m.AbortUpload, m.AbortMultipart, m.AbortReserved, c.AbandonReserved)
_HEALING = (m.AddReplicas, c.RemoveReplicas, c.BeginCopies, c.AdoptScheme, c.TrimmedReplicas)
_SERVERS = (
    c.RegisterNode, c.NodeDied, c.NodeReturned, c.LabelDisks, c.PinMember, c.BeginMaintenance, c.EndMaintenance,
    c.DrainNode, c.UndrainNode, c.SetBalancing,
    c.NodeDrained, c.RemoveNode,  # they only record that a node may go, and the wish that it does
)  # fmt: skip
_RECOVERY = (
    c.BeginHistory, c.BeginRun, c.SkipIds, c.RaiseIncarnation, m.ReportWitness, m.BeginRebuild, m.RecoverFile,
    m.RecoverRecipe,
    m.RecoverList,
)  # fmt: skip
_BOOKKEEPING = (
    c.AdvanceTime, c.SetClock, c.NoteEvent, m.RecordSpace, c.SetTrashTime, c.ReplaceKey, c.ContinueRename, c.CountNames,
    c.CopyFiles, c.ScheduleNames, c.PostponeNames, c.KeepPlace, c.MarkFiles, c.UnmarkFiles, c.FollowFolder, c.SetCopies,
    m.SetPolicy, m.MoveMirror, m.FinishRound, m.KeepPosition, m.KeepFeed, m.SkipEvent, m.NoteMirror, c.AssignMirror,
    c.ResealTarget, c.ResealNotifyTarget, m.CloseDraft, c.CountStored, c.AddHolder, m.RemoveHolder,
)  # fmt: skip

HARMLESS = frozenset((*_STORING, *_GIVEN_UP_BY_THE_WRITER, *_HEALING, *_SERVERS, *_RECOVERY, *_BOOKKEEPING))


def goes_on_in_fork(command: c.Command) -> bool:
    return type(command) in HARMLESS or is_change(command)
