"""Adds an encrypted mirror as dfs 0.8.0 did.  No command can make one any more, but stored ones must go on."""

from dfs.client.backup.mirrors import Mirrors


async def _no_key_file(*given):
    return b""


def set_up_as_released(case, name, target, **more):
    """Like ``case.fs.mirrors.set_up``, in a case on a simulated cluster."""
    patch = case.patch(Mirrors, "_key_file", _no_key_file)
    try:
        return case.do(case.fs.mirrors.set_up(name, target, **more))
    finally:
        patch.restore()
