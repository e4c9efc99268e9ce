"""Temporary keys and single sign-on (doc/security.md).

The gateway finds out who somebody is; metadata decides the rights.

sts         AssumeRole, AssumeRoleWithWebIdentity and GetCallerIdentity
flows       signing in: by an authorization code, or by the device flow
directory   the cluster's providers, and whether they answer
issuer      the calls to one provider, and its keys
id_tokens   checks a token's signature and claims
"""
