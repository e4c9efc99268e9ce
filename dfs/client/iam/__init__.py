"""Translates IAM policy documents into dfs's rights, and back.  Pure.

document   their JSON; the errors
statement  one statement: exact, or else never wider
policies   the policy of a user
public     the policy of a bucket
fields     the JSON in which MinIO describes users and keys
"""
