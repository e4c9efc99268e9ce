"""Programs written for version 0.1 find each class where it was."""

from importlib import import_module

from twisted.trial.unittest import SynchronousTestCase

PATHS = {
    "dfs.client": "Client ClientOptions connect",
    "dfs.client.api": "Client ClientOptions ISource check_name connect default_state_folder",
    "dfs.client.blocking": "BlockingClient BlockingFile connect",
    "dfs.client.checking": "Damage Finding",
    "dfs.client.download": "DownloadResult",
    "dfs.client.fsck": "Report",
    "dfs.client.many": "Ended Pair",
    "dfs.client.membership": "Membership",
    "dfs.client.mirrors": "MirrorStatus Mirrors",
    "dfs.client.operating": "Operator",
    "dfs.client.progress": "Progress",
    "dfs.client.reading": "RemoteFile",
    "dfs.client.small.many": "Ended Pair",
    "dfs.client.surveying": "Part",
    "dfs.client.trees": "Trees",
    "dfs.client.upload": "UploadResult",
    "dfs.disk.interfaces": "IDisk",
    "dfs.protocol.errors": "DFSError",
    "dfs.protocol.messages": "ChunkInfo Explanation FileInfo MemberInfo Members NodeInfo Rebalanced Replica Status",
    "dfs.protocol.messages_explaining": "Explanation Healing Verdict",
    "dfs.protocol.messages_members": "MemberInfo Members",
    "dfs.protocol.messages_metadata": "ChunkInfo ChunkServerInfo FileInfo MetaMember Replica Status SurveyedChunk",
    "dfs.protocol.messages_moving": "Event EventKind NodeChange NodeFill NodeInfo Rebalanced Redundancy",
    "dfs.protocol.values": "NodeState Role",
    "dfs.runtime.interfaces": "Runtime",
}


class PublicPathTests(SynchronousTestCase):
    """What the calls of the client take and return."""

    def test_classes_are_where_they_were(self):
        """Each import that a program of version 0.1 may hold still works."""
        missing = [
            f"{path}.{name}"
            for path, names in PATHS.items()
            for name in names.split()
            if not hasattr(import_module(path), name)
        ]
        self.assertEqual(missing, [])
