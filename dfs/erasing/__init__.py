"""The safety check before any erasure: acknowledged bytes, a member's folder and a disk's key go only with a proof.

::

    proofs    the facts that each kind of erasure must show, as frozen values
    rule      pure: whether a proof holds, and why or why not
    gate      turns a proof into a permit, or refuses it
    unlink    the calls that really delete; only a few modules may import it

doc/consistency.md states the rule, and doc/adr/deletion.md gives the reasons.
"""
