"""S3's settings and headers as dfs stores them, and back.  The gateway, sync and the import share them.

s3_metadata  the headers of an object, as a file's properties
cors         which web pages may use a bucket
lifecycle    lifecycle rules, as rules of expiry
"""
