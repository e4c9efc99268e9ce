"""Authentication, authorization and the audit log of a metadata server (doc/security.md).

::

    guard           the one place where rights are checked, by the table in dfs.protocol.messages.table
    decisions       policy evaluation, with the names behind file ids, the tags of files, and bucket policies
    public          the statements of buckets, for those who come through a gateway
    hidden_tags     keeps tags from those to whom a policy denies them
    own_keys        what users may do with their own keys
    right_holders   whose rights name a folder
    session_grants  what an answer allows at chunk servers
    user_keys       whose key a number is, and its secret, which the tables hold sealed
    saved_users     the users and their secrets, sealed for a backup
    temporary_keys  what the key of a session token may do
    body_keys       the keys that `mc` derives from a secret
    audit           a member's audit files
    audit_changes   who asked for a command, for the lines that the tables keep
    audit_fields    what a line says of a request
    guests          who still comes without a login
"""
