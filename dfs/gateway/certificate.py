"""The certificate for HTTPS: the operator's, or one that the cluster's authority signs.

It is replaced while the gateway runs: the operator's when its files change, the cluster's before it expires and when
the authority changes.  SIGHUP has that checked at once.  A gateway without the cluster's key signs its own, once.
"""

import datetime
import fcntl
import hashlib
import os
import socket
import ssl
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from functools import partial
from ipaddress import IPv6Address
from itertools import pairwise

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from dfs.codec.text import NotText, text_of
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.disk.shared_memory import memory_file
from dfs.protocol.errors import DFSError
from dfs.protocol.security import authority
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.security.ring import ClusterKey, Ring
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime

VALIDITY = datetime.timedelta(days=36500)  # of a self-signed one: clients trust this very file, so it must not expire
TRUSTED = "certificate.pem"  # in --data: what clients have to trust
OWN_KEY = "certificate.key"  # in --data: the key of a self-signed certificate

MAX_KEPT_CERTIFICATES = 8  # certificates of the cluster's authority, for each gateway
CHECK_INTERVAL = 5.0
SIOCGIFADDR = 0x8915
SCOPE_GLOBAL = 0
IFA_F_TEMPORARY = 0x01

type Source = Callable[[], bytes]
"""Gives the present certificate and its key as PEM. Blocks; raises SettingError."""

_log = Logger()


class Certificate:
    """The TLS certificate of a gateway, which is reloaded while the gateway runs.

    :ivar context: for the listening port. Each new connection gets the newest certificate.
    :ivar pem: that certificate and its key.
    :ivar problem: why a new certificate cannot be used, or "".  One failed check does not count, because a renewal
        writes its two files one after the other.
    :param error_message: what to say if the source gives no usable certificate.
    :param check: raises SettingError for a certificate that loads, but that clients would refuse.  A start does not
        ask it, because the clock may not be set yet.
    """

    def __init__(self, source: Source, error_message: str = "", check: Callable[[bytes], None] | None = None) -> None:
        """Load the certificate from ``source``.  Blocks; raises SettingError."""
        self._source = source
        self._error_message = error_message
        self._check = check
        self.pem = source()
        self.context = self._newest = self._load(self.pem)
        self.context.sni_callback = self._choose
        self.problem = ""
        self._has_failed = False
        self._last_error = ""
        self._is_refreshing = False

    def _choose(self, connection: ssl.SSLObject | ssl.SSLSocket, name: str | None, context: object) -> None:
        connection.context = self._newest

    def _load(self, pem: bytes) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.options |= ssl.OP_NO_RENEGOTIATION
        with open(memory_file("certificate"), "wb", buffering=0) as both:  # ssl reads only files
            both.write(pem)
            try:
                context.load_cert_chain(f"/proc/self/fd/{both.fileno()}", password=b"")
            except ssl.SSLError:
                raise SettingError(self._error_message) from None
        return context

    def refresh(self) -> None:
        """Reload the certificate from its source, and use it if it is new and valid.  Blocks."""
        try:
            pem = self._source()
            if self._check:
                self._check(pem)
            if pem != self.pem:
                self._newest = self._load(pem)
                self.pem = pem
                _log.info("a new certificate is in use")
            self._last_error = self.problem = ""
            self._has_failed = False
        except SettingError as error:
            self.problem = str(error) if self._has_failed else ""
            self._has_failed = True
            if str(error) != self._last_error:
                _log.warn("the former certificate stays in use: {error}", error=error)
            self._last_error = str(error)

    async def _refresh_in_thread(self, runtime: Runtime) -> None:
        """Run :meth:`refresh`, unless it is under way.  A source that hangs so takes only one thread."""
        if self._is_refreshing:
            return
        self._is_refreshing = True
        try:
            await runtime.threads.run(self.refresh)
        finally:
            self._is_refreshing = False

    def reload(self, runtime: Runtime) -> None:
        """Start reloading the certificate now.  A bad one is warned of again, because somebody has asked."""
        self._last_error = ""
        reloading = Deferred.fromCoroutine(self._refresh_in_thread(runtime))
        _ = reloading.addErrback(lambda failure: _log.failure("the certificate was not reloaded", failure))

    def keep_fresh(self, runtime: Runtime) -> None:
        """Start reloading the certificate periodically."""
        loop = LoopingCall(lambda: Deferred.fromCoroutine(self._refresh_in_thread(runtime)))
        loop.clock = runtime.reactor
        running = loop.start(CHECK_INTERVAL, now=False)
        _ = running.addErrback(lambda failure: _log.failure("the certificate is no longer renewed", failure))


def from_files(certificate_file: str, key_file: str) -> Certificate:
    """Load a certificate and its key from PEM files.  The first may hold a chain.  Blocks; raises SettingError."""
    paths = list(dict.fromkeys(map(os.path.abspath, (certificate_file, key_file))))
    return Certificate(
        lambda: b"\n".join(map(_read, paths)),
        f"{certificate_file} must hold a certificate in PEM format, and {key_file} its key without a password; "
        "check --cert and --cert-key",
        partial(_check_dates, certificate_file),
    )


def _check_dates(path: str, pem: bytes) -> None:
    """Raise SettingError if the first certificate has expired, or is not valid yet."""
    try:
        certificate = x509.load_pem_x509_certificate(pem)
    except ValueError, x509.InvalidVersion:  # OpenSSL reads more forms, and it decides whether this one loads
        return
    now = datetime.datetime.now(datetime.UTC)
    if now > certificate.not_valid_after_utc:
        raise SettingError(f"{path} expired on {certificate.not_valid_after_utc:%Y-%m-%d at %H:%M} UTC")
    if now < certificate.not_valid_before_utc:
        raise SettingError(f"{path} is not valid before {certificate.not_valid_before_utc:%Y-%m-%d at %H:%M} UTC")


class Issuer:
    """A source of certificates from the cluster's authority. It renews them after two thirds of their life.

    Backup programs pin a certificate, so it is stored for the next start.  A wrong clock needs another one for a while.
    So the former ones are kept too, and the oldest that fits the time is used.

    :param named: the hosts that the gateway is told to serve. It has one certificate for each such set.
    :param found: further hosts for a new certificate. They come and go with interfaces, so they cause no renewal.
    :param state_folder: the certificate is stored below it.
    :param folder: if given, the authority is kept there for clients.
    """

    def __init__(
        self,
        key_file: str,
        named: Collection[str],
        found: Iterable[str],
        wall_time: Callable[[], float],
        state_folder: str,
        folder: str = "",
    ) -> None:
        self._state_folder = state_folder
        self._folder = folder
        self._published: Ring | None = None
        self._key_file = key_file
        self._hosts = [*found, *named]
        self._wall_time = wall_time
        self._gateway = " ".join(sorted(set(named)))
        self._issued: tuple[ClusterKey, datetime.datetime, bytes] | None = None

    def __call__(self) -> bytes:
        try:
            ring = Ring.decode(read_key_file(RealDisk(), self._key_file))
        except (DiskError, DFSError) as error:
            raise SettingError(f"the cluster key: {error}") from None
        if self._folder and ring != self._published:
            _keep(self._folder, {TRUSTED: authority.authorities(ring)})
            self._published = ring
        now = datetime.datetime.fromtimestamp(self._wall_time(), datetime.UTC)
        if self._issued is None or self._issued[0] != ring.keys[0] or not _is_fresh(self._issued[1], now):
            since, pem = self._stored_or_new(ring, now)
            self._issued = ring.keys[0], since, pem + authority.key_of(ring, self._gateway)
        return self._issued[2]

    def _stored_or_new(self, ring: Ring, now: datetime.datetime) -> tuple[datetime.datetime, bytes]:
        name = hashlib.sha256(ring.cluster + self._gateway.encode()).hexdigest()[:32]
        folder = os.path.join(self._state_folder, "certificates")
        paths = [
            os.path.join(folder, f"{name}{f'.{age}' if age else ''}.pem")
            for age in reversed(range(MAX_KEPT_CERTIFICATES))
        ]
        for path in paths:
            with suppress(SettingError):
                pem = _read(path)
                if (since := authority.issued_at(ring, self._gateway, pem)) and _is_fresh(since, now):
                    return since, pem
        pem = authority.issue(ring, self._gateway, self._hosts, now)
        try:
            os.makedirs(folder, exist_ok=True)
            for older, newer in pairwise(paths):
                with suppress(FileNotFoundError):
                    os.rename(newer, older)
            _write(paths[-1], pem, 0o644)
        except OSError as error:
            _log.warn("a restart will change the certificate: {error}; set DFS_STATE to a writable folder", error=error)
        return now, pem


def _is_fresh(since: datetime.datetime, now: datetime.datetime) -> bool:
    return -authority.CLOCK_SKEW / 2 < now - since < authority.VALIDITY * 2 / 3


def own_hosts() -> Iterator[str]:
    """The names and IPv4 addresses under which clients may know this machine."""
    name = socket.gethostname()
    yield from ("localhost", "127.0.0.1", "::1", name, f"{name.partition('.')[0]}.local")
    for _, interface in socket.if_nameindex():
        with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:  # it has no address
            yield socket.inet_ntoa(fcntl.ioctl(probe, SIOCGIFADDR, interface.encode().ljust(256, b"\0"))[20:24])


def own_ipv6_addresses() -> Iterator[str]:
    """The IPv6 addresses under which clients may know this machine.  Link-local and temporary ones are left out."""
    with suppress(OSError), open("/proc/net/if_inet6", encoding="ascii", errors="replace") as table:  # or no IPv6
        for address, _, _, scope, flags, *_ in map(str.split, table):
            if int(scope, 16) == SCOPE_GLOBAL and not int(flags, 16) & IFA_F_TEMPORARY:
                yield str(IPv6Address(int(address, 16)))


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return text_of(file.read(), has_notes=True).encode()
    except NotText as error:
        raise SettingError(f"cannot read {path}: {error}") from None
    except OSError as error:
        raise SettingError(f"cannot read {path}: {error.strerror}") from None


def self_signed(folder: str, hosts: Iterable[str]) -> tuple[str, str]:
    """Make a self-signed certificate for ``hosts`` in ``folder``, unless it has one.  Returns the paths of the
    certificate and its key.  Blocks; raises SettingError.
    """
    certificate_file = os.path.join(folder, TRUSTED)
    key_file = os.path.join(folder, OWN_KEY)
    if is_self_signed(folder):
        return certificate_file, key_file
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"dfs gateway {os.urandom(4).hex()}")])
    begin = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)  # not by the clock, which may be wrong at this start
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), begin, begin + VALIDITY)
        .add_extension(x509.SubjectAlternativeName(map(authority.name_of, dict.fromkeys(hosts))), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    _keep(folder, {OWN_KEY: private, TRUSTED: certificate.public_bytes(Encoding.PEM)})
    return certificate_file, key_file


def is_self_signed(folder: str) -> bool:
    """Whether the folder has a certificate that :func:`self_signed` made."""
    return all(os.path.exists(os.path.join(folder, name)) for name in (TRUSTED, OWN_KEY))


def _keep(folder: str, files: dict[str, bytes]) -> None:
    try:
        os.makedirs(folder, exist_ok=True)
        if OWN_KEY not in files:  # that of a deleted certificate
            with suppress(FileNotFoundError):
                os.unlink(os.path.join(folder, OWN_KEY))
        for name, content in files.items():
            _write(os.path.join(folder, name), content, 0o600 if name == OWN_KEY else 0o644)
    except OSError as error:
        raise SettingError(f"cannot keep a certificate in {folder}: {error.strerror}; choose another folder") from None


def _write(path: str, content: bytes, mode: int) -> None:
    with open(path + ".new", "wb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.rename(path + ".new", path)
