"""Turns a proof into a permit.  Whatever deletes a piece takes a permit as its argument, so it cannot skip the rule."""

from attrs import frozen

from dfs.erasing import rule
from dfs.erasing.proofs import Proof
from dfs.erasing.rule import Verdict
from dfs.protocol.errors import Forbidden


@frozen
class ErasurePermit:
    """Shows that the rule has allowed one erasure, now.  Functions that erase require one.  Only this module makes
    one."""

    verdict: Verdict


def try_permit(proof: Proof) -> ErasurePermit | None:
    """Return a permit to erase, or None if the proof does not allow it."""
    verdict = rule.decide(proof)
    return ErasurePermit(verdict) if verdict.is_allowed else None


def permit(proof: Proof) -> ErasurePermit:
    """Return a permit to erase.  Raises Forbidden, with the reason, if the proof does not hold."""
    verdict = rule.decide(proof)
    if not verdict.is_allowed:
        raise Forbidden(f"nothing is erased, because {verdict.value}")
    return ErasurePermit(verdict)
