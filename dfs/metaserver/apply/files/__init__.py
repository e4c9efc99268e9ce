"""The rules of the state machine for files, their names and their history.

The file system::

    uploads commit ranges             how a file is written
    names past extents                the one place where names change; files without a name; shared bytes
    stored_bytes                      counts each stored byte once, by what holds it
    files rename trash folders        copies and properties; renames; deletes and restores; removal

The features that are built on it::

    multipart                         files that are uploaded in parts
    patches trees                     small edits; the trees of lists by which versions share their rows
    merges                            an append replaces small pieces by one
    expiry due                        files and versions are deleted by age; when each name is due
    folder_times                      when a folder last gained or lost a name
    snapshots versions locks feed     the past of a folder
    drafts                            the stores of a file that stays open
    lock_holders                      the mounts that hold file locks
    provenance                        the time and the age that a version had at another service
    mirrors                           how far a copy in another place is
    whole_mirrors mirror_work         a mirror of all buckets; the buckets in which it has work
    mirror_targets                    a mirror's stored target and machine; the buckets that it leaves out
    subscriptions                     the rules of bucket notifications, and how far each target is
    public_folders                    public access belongs to a folder, and not to its name
    quota settings                    what holds for a top folder
    following                         whose redundancy moved and shared bytes have
    metadata_backups                  which backups of the metadata are kept
"""
