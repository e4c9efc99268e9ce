"""Who asks, and whether they may (doc/security.md).

::

    guard           the one place where rights are checked, by the table in dfs.protocol.messages.table
    decisions       the judge, with the names behind file ids, the tags of files, and public buckets
    public          the statements of buckets, for those who come through a gateway
    own_keys        what users may do with their own keys
    session_grants  what an answer allows at chunk servers
    user_keys       whose key a number is, and its secret, which the tables hold sealed
    saved_users     the users and their secrets, sealed for a backup
    temporary_keys  what the key of a session token may do
    body_keys       the keys that `mc` derives from a secret
    audit           the log of who did what
    guests          who still comes without a login
"""
