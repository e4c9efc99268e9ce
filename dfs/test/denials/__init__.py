"""Denies each action alone, and tries every request with its effect through S3, Python, the console and the mount.

scene          the buckets that a request finds, and a user's front ends
requests       the requests, by action
test_denials   the test
"""
