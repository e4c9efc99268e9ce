"""The periodic jobs of a leader.  Each is a module with ``async def round(leader)``.

::

    leadership.py          begins and ends a leadership; the table of jobs
    forks.py               a leader begins its run, and reports forks of the history
    table_changes.py       the leader follows its own tables
    failure_detector.py    silent chunk servers are recorded as dead
    repair.py              chunks that lack replicas are copied; so are those of drains and of rebalancing
    conversion.py          stored chunks are converted to the scheme of their folder
    walk.py                after a change of a policy, the files that differ from it are marked
    sweep.py               chunks that have surplus replicas, or could have better places, are found
    trims.py               surplus and outdated replicas are removed
    garbage.py             what deleted files left behind is removed
    space.py               the trash yields when the disks run short
    folders.py             usage is counted, folders are renamed, their history expires
    expiry.py              lifecycle rules: old files, versions and multipart uploads expire
    node_admin.py          drains, removals and maintenance end; rebalancing
    user_keys.py           users' keys expire, and are sealed again after a rotation
    warnings.py            alarms about healing
    unclear_rights.py      for those warnings: rules and denials that keep a former meaning
    failing_targets.py     for those warnings: webhooks, commands and heartbeats that keep failing
    feed_readers.py        alarms about mirrors, and about the targets of bucket notifications
    housekeeping.py        uploads expire, events are recorded
    clock.py               cluster time goes on; the wall time is recorded and checked
"""
