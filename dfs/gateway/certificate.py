"""The certificate for HTTPS: the operator's, or one that the gateway makes at its first start."""

from __future__ import annotations

import datetime
import ipaddress
import os
import ssl
from collections.abc import Iterable

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from dfs.runtime.errors import SettingError
from dfs.runtime.settings import text_of

VALIDITY = datetime.timedelta(days=36500)  # clients trust this very file, so its expiry would only stop them


def load(certificate_file: str, key_file: str) -> ssl.SSLContext:
    """From PEM files; the first may hold a chain.  Blocks; raises SettingError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.options |= ssl.OP_NO_RENEGOTIATION
    with open(os.memfd_create("certificate"), "wb", buffering=0) as both:  # ssl reads only files, and only ASCII ones
        both.write(b"\n".join(map(_read, dict.fromkeys((certificate_file, key_file)))))
        try:
            context.load_cert_chain(f"/proc/self/fd/{both.fileno()}", password=b"")
        except ssl.SSLError:
            raise SettingError(
                f"{certificate_file} must hold a certificate in PEM format, and {key_file} its key without a password; "
                "check --cert and --cert-key"
            ) from None
    return context


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return text_of(file.read()).encode()
    except OSError as error:
        raise SettingError(f"cannot read {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise SettingError(f"{path} is no text; convert it to PEM format") from None


def self_signed(folder: str, hosts: Iterable[str]) -> tuple[str, str]:
    """The files of a certificate and its key in ``folder``, made for ``hosts`` unless they are there.  Blocks; raises
    SettingError."""
    certificate_file, key_file = os.path.join(folder, "certificate.pem"), os.path.join(folder, "certificate.key")
    if os.path.exists(certificate_file):
        return certificate_file, key_file
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"dfs gateway {os.urandom(4).hex()}")])
    begin = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), begin, begin + VALIDITY)
        .add_extension(x509.SubjectAlternativeName(map(_name_of, dict.fromkeys(hosts))), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    try:
        os.makedirs(folder, exist_ok=True)
        _write(key_file, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), 0o600)
        _write(certificate_file, certificate.public_bytes(Encoding.PEM), 0o644)
    except OSError as error:
        raise SettingError(f"cannot keep a certificate in {folder}: {error.strerror}; choose another --data") from None
    return certificate_file, key_file


def _name_of(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host.encode("idna").decode())


def _write(path: str, content: bytes, mode: int) -> None:
    with open(path + ".new", "wb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.rename(path + ".new", path)
