"""Presigned links for a given time, which boto3 cannot make."""

from hashlib import sha256
from urllib.parse import quote, urlencode, urlsplit

from dfs.gateway.s3.auth.signature import ALGORITHM, REGION, UNSIGNED, Signature, moment_of


def presign(method: str, url: str, name: str, access_key: str, key: bytes, now: float, expires: int) -> str:
    """A link to a file at the gateway ``url``.  ``key`` is the signing key of the day of ``now``, and of REGION."""
    base, signature = urlsplit(url), Signature(access_key, REGION, moment_of(now), "host", UNSIGNED)
    values = ALGORITHM, f"{access_key}/{signature.scope}", signature.moment, expires, "host"
    names = (f"X-Amz-{each}" for each in ("Algorithm", "Credential", "Date", "Expires", "SignedHeaders"))
    path, query = f"{base.path}/{quote(name)}", urlencode(dict(zip(names, values, strict=True)))
    canonical = signature.canonical_request(method, path, query, {"host": base.netloc})
    value = signature.sign(key, "", sha256(canonical).hexdigest())
    return f"{base.scheme}://{base.netloc}{path}?{query}&X-Amz-Signature={value}"
