"""Who sent an S3 request.  What that user may do is checked by the metadata servers.

authentication   finds the sender of a request or a form
actions          the actions of policies that only a gateway can tell apart
signature        Signature Version 4: headers, presigned links and signed chunks
proxy_changes    what a proxy may change in a signed request
links            the headers that a presigned link has as parameters
signature_v2     presigned links of Version 2
"""
