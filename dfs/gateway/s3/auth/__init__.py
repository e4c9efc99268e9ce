"""Authenticates S3 requests, presigned URLs and forms.  The metadata servers check what the sender may do.

authentication   finds the sender of a request or a form
actions          the actions of policies that only a gateway can tell apart
signature        Signature Version 4: headers, presigned URLs and signed chunks
proxy_changes    what a proxy may change in a signed request
links            the headers that a presigned URL has as parameters
signature_v2     Signature Version 2: presigned URLs and headers
"""
