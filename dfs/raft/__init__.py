"""Raft: a replicated log, after Ongaro's thesis.

::

    interfaces.py          what the application provides: IStateMachine, IRaftTransport
    node.py                RaftNode: one member, started and stopped; config.py: its settings; errors.py
    startup.py             opening a member's folder and state machine
    run_loop.py            turns what the core decides into writes, messages and answers
    quiescence.py          idle members of one process stop their ticks
    waiters.py             callers that wait for proposals, reads, changes and transfers
    leadership.py          notifies observers when this member gains or loses the leadership
    apply.py               committed entries go to the state machine
    compaction.py          when the state machine is synced and the log is cut
    snapshot_sender.py     snapshots to followers; snapshot_receiver.py: from a leader
    membership.py          who belongs: configurations and changes
    survivor.py            disaster recovery: one member goes on alone after the majority was lost
    messages.py            messages and entries as values; codec.py: their bytes
    core/                  the algorithm: pure, deterministic
    storage/               the log on disk

Nothing is re-exported here: the pure modules can be imported without Twisted.
"""
