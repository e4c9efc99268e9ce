"""The cluster's certificate authority, which signs the certificates of its gateways.

Its key is derived from the cluster's key. So every gateway that has the key file has the same authority, and nothing
is stored or copied. Each key of the ring has an authority of its own; the oldest signs. A rotation therefore changes
the authority at `dfs key retire`, and clients can fetch both of them before that. The keys of the gateways are derived
too, so a gateway can store its certificate without storing a secret.

``cryptography.x509`` takes long to import, so servers import this module only when they need it.
"""

import hmac
import ipaddress
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from dfs.protocol.security.ring import ClusterKey, Ring

VALIDITY = timedelta(days=397)
"""Of a gateway's certificate. Apple's systems refuse more than 825 days, even from a private authority."""

CLOCK_SKEW = timedelta(days=1)
_SINCE = datetime(2020, 1, 1, tzinfo=UTC)
_UNTIL = datetime(2120, 1, 1, tzinfo=UTC)
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551


def _private_key(key: ClusterKey, purpose: bytes = b"dfs authority 1") -> ec.EllipticCurvePrivateKey:
    number = int.from_bytes(hmac.digest(key.secret, purpose, "sha512"))
    return ec.derive_private_key(number % (_P256_ORDER - 1) + 1, ec.SECP256R1())


def _gateway_key(ring: Ring, gateway: str) -> ec.EllipticCurvePrivateKey:
    return _private_key(ring.keys[0], b"dfs gateway 1 " + gateway.encode())


def _name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])


def _authority_name(ring: Ring, key: ClusterKey) -> x509.Name:
    return _name(f"dfs cluster {ring.cluster.hex()[:16]} key {key.number}")


def _usage(is_authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(not is_authority, False, False, False, False, is_authority, is_authority, False, False)


def authorities(ring: Ring) -> bytes:
    """The root certificates that clients have to trust, one for each cluster key, as PEM.  Two calls give different
    signatures, and either serves.
    """
    found = []
    for key in ring.keys:
        private = _private_key(key)
        name = _authority_name(ring, key)
        certificate = (
            x509.CertificateBuilder(name, name, private.public_key(), key.number + 1, _SINCE, _UNTIL)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_usage(is_authority=True), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(private.public_key()), critical=False)
            .sign(private, hashes.SHA256())
        )
        found.append(certificate.public_bytes(Encoding.PEM))
    return b"".join(found)


def key_of(ring: Ring, gateway: str) -> bytes:
    """The key of all certificates that the signing authority issues to this gateway, as PEM."""
    return _gateway_key(ring, gateway).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _with_mac(ring: Ring, gateway: str, pem: bytes) -> bytes:
    """Put a line with a MAC before a certificate, by which damage to the stored copy is found.  Checking the signature
    would not do: OpenSSL refuses some damage that ``cryptography`` lets pass.
    """
    mac = hmac.digest(ring.keys[0].secret, b"dfs certificate 1 " + gateway.encode() + pem, "sha256")
    return mac.hex().encode() + b"\n" + pem


def issued_at(ring: Ring, gateway: str, issued: bytes) -> datetime | None:
    """
    When a gateway's certificate was issued.  None unless :func:`issue` gave these bytes to this gateway, with the
    authority that signs now.
    """
    pem = issued.partition(b"\n")[2]
    if not hmac.compare_digest(issued, _with_mac(ring, gateway, pem)):
        return None
    return x509.load_pem_x509_certificate(pem).not_valid_before_utc + CLOCK_SKEW


def issue(ring: Ring, gateway: str, hosts: Iterable[str], now: datetime) -> bytes:
    """Issue a gateway's certificate for these host names and addresses.  Returns it as PEM, after a line with a MAC.

    :param gateway: any text that tells this gateway from the others.
    """
    signer = _private_key(ring.keys[0])
    key = _gateway_key(ring, gateway)
    begin = now - CLOCK_SKEW
    issuer = _authority_name(ring, ring.keys[0])
    serial = x509.random_serial_number()
    certificate = (
        x509.CertificateBuilder(issuer, _name("dfs gateway"), key.public_key(), serial, begin, begin + VALIDITY)
        .add_extension(x509.SubjectAlternativeName(map(name_of, dict.fromkeys(hosts))), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(is_authority=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
        .sign(signer, hashes.SHA256())
    )
    return _with_mac(ring, gateway, certificate.public_bytes(Encoding.PEM))


def name_of(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host.encode("idna").decode())
