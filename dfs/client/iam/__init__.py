"""IAM documents as our rights, and back.  Pure.

document  their JSON and statements; the errors
actions   the names of S3's actions
fields    the JSON in which MinIO describes users and keys
policies  the policy of a user: exact or refused, or else never wider
public    the policy of a bucket, as rules for guests
"""
