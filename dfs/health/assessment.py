"""Turns the facts that a cluster has reported into its Health.  Pure."""

from attrs import evolve

from dfs.health import advice
from dfs.health.answer import Health, Problem, Tone, Verdict
from dfs.health.capacity import can_upload, free_space
from dfs.health.facts import Facts
from dfs.health.layout import Layout
from dfs.health.outages import NOT_SERVED, problem_of, root_cause
from dfs.health.problems import problems
from dfs.health.survival import can_read, survival
from dfs.health.verdict import STILL_STORED, further_advice, verdict
from dfs.health.words import joined
from dfs.protocol.messages import ProblemKind, ServeOutage
from dfs.protocol.values import NodeState


def assess(facts: Facts) -> Health:
    """Assess a cluster from its facts: how safe the files are, which problems there are, and what to do."""
    space = free_space(facts)
    is_readable = can_read(facts)
    survives = survival(facts)
    is_counted = facts.healing is not None and not facts.healing.counting and facts.layout.has_all_reports
    has_disk = any(not disk.is_lost and disk.name not in facts.failed_starts for disk in facts.layout.disks)
    health = Health(
        verdict=Verdict(Tone.WELL, ""),
        problems=problems(facts, space, is_readable),
        layout=facts.layout,
        cluster_id=facts.cluster_id,
        is_serving=facts.leader is not None and has_disk,
        is_complete=is_counted and is_readable is not None and not facts.layout.in_state(NodeState.SUSPECT),
        can_read=is_readable,
        can_upload=can_upload(facts),
        survives=survives,
        room=space if facts.healing is not None else None,
        files=facts.files,
        bytes=facts.bytes,
        census=facts.census,
        healing=facts.healing,
        space=facts.space,
        trash=facts.trash,
        mirrors=facts.mirrors,
        unprotected=facts.unprotected,
        backups=facts.backups,
    )
    return evolve(health, verdict=verdict(facts, health), advice=tuple(further_advice(facts, health)))


def unreachable(last: Health | None, why: str, outage: ServeOutage | None = None) -> Health:
    """The Health while no metadata server answers.

    :param last: the latest one that was had, which tells where the servers are.
    :param why: the message of the error.
    :param outage: what `dfs serve` on this machine says of it.
    """
    layout = last.layout if last else Layout()
    layout = evolve(layout, members=tuple(evolve(member, is_up=False) for member in layout.members))
    todo = tuple(advice.reach_cluster(layout, why))
    problem = Problem(ProblemKind.NO_LEADER, "", Tone.MISSING, "The cluster does not answer.", NOT_SERVED, todo)
    if known := root_cause([outage] if outage else []):
        problem = problem_of(known)
    said = Verdict(Tone.MISSING, problem.summary, joined(problem.effect, STILL_STORED), problem, STILL_STORED)
    return Health(said, (problem,), layout, last.cluster_id if last else "", can_read=False, can_upload=False)
