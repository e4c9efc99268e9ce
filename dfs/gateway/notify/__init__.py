"""Notifications: a gateway alerts webhooks and commands when a problem begins and when it ends.

The same gateway posts the events of buckets, with dfs.client.events.

::

    notices     which problems began or ended, from one poll of the cluster's Health to the next (pure)
    evidence    whether a problem that is no longer listed is known to have ended (pure)
    all_clears  the notices of ended problems that are still owed: in a file, and in messages for the next sender
    delivery    one notice to one webhook or command, or one heartbeat; the connection for events
    notifier    the loop: who sends, what waits for which target, tests

A gateway sends because it is outside the metadata servers, and so can also report that none of them answers.  The
leader chooses one gateway, so that a notice comes once.  A notice may come twice when the sender changes.  Without a
leader, a remaining member chooses the gateway and names the targets, so no gateway stores their secrets on a disk.
"""
