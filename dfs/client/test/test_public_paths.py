"""Programs written for version 0.1 find each class where it was, and the calls that the reference once listed."""

import inspect
from importlib import import_module
from typing import get_type_hints

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import Client
from dfs.protocol.messages import UploadGranted, UploadsGranted
from dfs.runtime.interfaces import Runtime
from dfs.runtime.names import Names

PATHS = {
    "dfs.client": "Client ClientOptions connect",
    "dfs.client.api": "Client ClientOptions ISource check_name connect default_state_folder",
    "dfs.client.blocking": "BlockingClient BlockingFile connect",
    "dfs.client.checking": "Damage Finding",
    "dfs.client.concurrency": "ByteSemaphore",
    "dfs.client.download": "DownloadResult",
    "dfs.client.fsck": "Report",
    "dfs.health": "Room",
    "dfs.health.answer": "Room",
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
    "dfs.disk.marks": "Fullness",
    "dfs.protocol.errors": "DFSError",
    "dfs.protocol.messages": "ChunkInfo Explanation FileInfo MemberInfo Members NodeInfo Rebalanced Replica Status",
    "dfs.protocol.messages_explaining": "Explanation Healing Verdict",
    "dfs.protocol.messages_members": "MemberInfo Members",
    "dfs.protocol.messages_metadata": "ChunkInfo ChunkServerInfo FileInfo MetaMember Replica Status SurveyedChunk",
    "dfs.protocol.messages_moving": "Event EventKind NodeChange NodeFill NodeInfo Rebalanced Redundancy",
    "dfs.protocol.values": "NodeState Role",
    "dfs.runtime.interfaces": "Runtime",
}

PLUMBING = {
    "acting_as": "(access_key_id, facts=None)",
    "membership.join": "(name)",
    "mirrors.buckets": "(name, start='', only=False)",
    "mirrors.find": "(name)",
    "mirrors.finish_round": "(prefix)",
    "mirrors.move": "(mirror, runner, step, report=None)",
    "mirrors.restore_account": "(user, terms, key)",
    "mirrors.restore_provider": "(saved)",
    "mirrors.sealed_users": "(name, known)",
    "monitor.gateway_level": "()",
    "monitor.lineage": "()",
    "monitor.look": "()",
    "monitor.look_at": "(address)",
    "monitor.look_at_members": "()",
    "monitor.poll_members": "(poll)",
    "monitor.poll_notifications": "(poll)",
    "monitor.record_space": "(sample)",
    "monitor.report": "(report)",
    "monitor.report_disks": "(report)",
    "monitor.report_witness": "(witness)",
    "monitor.used_space": "()",
    "notify.backlog": "(target)",
    "notify.keep_feed": "(folder)",
    "notify.keep_position": "(folder, target, stamp, offset)",
    "notify.subscriptions": "(folder)",
    "providers.admit": "(provider, person, wish=None)",
    "providers.registrations": "()",
    "users.body_key": "(access_key_id, salt, is_argon2)",
    "users.check_signature": "(access_key_id, text, signature)",
    "users.check_token": "(access_key_id, text, signature)",
    "users.import_notes": "(prefix)",
    "users.report_refusals": "(refusals, left_out)",
    "users.set_import_note": "(subject, value)",
    "users.set_public_block": "(folder, block)",
    "users.set_public_policy": "(folder, policy, acl=None)",
    "users.signer": "(access_key_id, day, region, service='s3')",
    "users.signing_key": "(access_key_id, day, region, service='s3')",
}
"""The calls that the reference listed up to version 0.5.0, and leaves out now."""


def parameters_of(path: str) -> str:
    """The parameters of a call of the client, such as ``users.signer``, without ``self`` and annotations."""
    part, _, name = path.rpartition(".")
    cls = get_type_hints(getattr(Client, part).fget)["return"] if part else Client
    _, *parameters = inspect.signature(getattr(cls, name)).parameters.values()
    return str(inspect.Signature([each.replace(annotation=each.empty) for each in parameters]))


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

    def test_plumbing_keeps_its_signatures(self):
        """The calls that have left the reference keep their names, parameters and defaults."""
        self.assertEqual({path: parameters_of(path) for path in PLUMBING}, PLUMBING)

    def test_members_keep_their_names(self):
        """A keyword, fields and a method of version 0.5.0 have the names that they had then, however they are worded
        elsewhere.  The fields of messages are public through dfs.protocol.layouts.
        """
        self.assertEqual(parameters_of("users.whose"), "(word)")
        members = [(UploadGranted, "is_beside"), (UploadsGranted, "is_beside")]
        members += [(Runtime, "neighbours"), (Names, "is_looking")]
        self.assertEqual([(cls, name) for cls, name in members if not hasattr(cls, name)], [])
