"""Who asks, and whether they may (doc/security.md).

::

    guard           the one place where rights are checked, by the table in dfs.protocol.messages.table
    actions         which actions of a named policy a request takes
    public          what the public rules of buckets add for those who come through a gateway
    session_grants  what an answer allows at chunk servers
    user_keys       whose key a number is, and its secret, which the tables hold sealed
    temporary_keys  what the key of a session token may do
    body_keys       the keys that `mc` derives from a secret
    audit           the log of who did what
    guests          who still comes without a login
"""
