"""The rules of the state machine for files, their names and their history.

::

    uploads commit ranges multipart   how a file is written
    files rename trash folders        copies and properties; renames; deletes and restores; removal
    expiry due                        files and versions are deleted by age; when each name is due
    names past extents                the one place where names change; files without a name; shared bytes
    snapshots versions locks feed     the past of a folder
    provenance                        the time and the age that a version had at another service
    mirrors                           how far a copy in another place is
    whole_mirrors mirror_work         a mirror of all buckets; the buckets in which it has work
    subscriptions                     the rules of bucket notifications, and how far each target is
    quota settings                    what holds for a top folder
    following                         whose redundancy moved and shared bytes have
    backups                           which backups of the metadata are kept
"""
