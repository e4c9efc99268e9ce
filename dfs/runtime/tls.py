"""How dfs checks the certificate of somebody else's HTTPS server, such as a webhook or an OpenID provider."""

import ssl


def https_context(authority: str = "") -> ssl.SSLContext:
    """A TLS context that trusts the PEM ``authority``, or else the system's.  Blocks; raises ssl.SSLError.

    It checks the chain, the dates and the name, as curl and boto3 do.  Python would also insist on the extensions of
    RFC 5280, which an authority made by a plain `openssl req -x509` lacks.
    """
    context = ssl.create_default_context(cadata=authority or None)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.set_alpn_protocols(["http/1.1"])
    return context
