"""Bucket notifications: the changes of a bucket as the events of S3 (doc/adr/bucket-notifications.md).

documents  the JSON that receivers read (pure)
sender     posts the events that wait for one target, and moves its positions on

dfs.client.event_rules says which rule asks for which change.
"""
