"""Makes a cluster's own CA, and certificates that it signs.

Keys are readable by their owner alone; no file is ever overwritten.
"""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from .certificates import node_name
from .pem import UnfitFileError, read_certificates, read_fields, read_key

CA_DAYS = 3650
DAYS = 825  # of the certificates that a CA signs
HERE = ("localhost", "127.0.0.1")  # for commands on the node's own machine
_LONGEST_NAME = 64  # of a subject, in X.509; a certificate's URI says whom it is for
_EARLIER = timedelta(hours=1)  # clocks differ


def make_ca(directory: Path, cluster: str, now: datetime | None = None, *, days: int = CA_DAYS) -> Path:
    """A new CA: directory/ca.pem, which every node and client gets, and ca.key, which none does. Raises
    OSError, FileExistsError among them."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"{cluster[: _LONGEST_NAME - 3]} CA")])
    builder = _builder(name, name, key, days, now)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(_usage(signs_certificates=True), critical=True)
    return _write(directory, "ca", key, builder.sign(key, hashes.SHA256()))


def make_certificate(
    directory: Path,
    file: str,
    uri: str,
    hosts: Iterable[str] = (),
    now: datetime | None = None,
    *,
    password: str = "",
) -> Path:
    """A certificate for the node or client that uri names (certificates.py), signed by the CA in the
    directory: directory/FILE.pem and FILE.key. hosts: names and addresses at which clients may find it.
    password: of FILE.p12, which has both for a browser; "": there is none. Raises OSError, and ValueError
    for a CA that cannot be used."""
    ca, ca_key = _load_ca(directory, now or datetime.now(UTC))
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, file[:_LONGEST_NAME])])
    names = [x509.UniformResourceIdentifier(uri), *map(_host, hosts)]
    builder = _builder(subject, ca.subject, key, DAYS, now)
    uses = [ExtendedKeyUsageOID.CLIENT_AUTH]
    if "/client/" not in uri:  # whose key would else pass for a node's with clients that compare no names
        uses.append(ExtendedKeyUsageOID.SERVER_AUTH)
    for extension, critical in (
        (x509.BasicConstraints(ca=False, path_length=None), True),
        (_usage(signs_certificates=False), True),
        (x509.ExtendedKeyUsage(uses), False),
        (x509.SubjectAlternativeName(names), False),
        (x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), False),
    ):
        builder = builder.add_extension(extension, critical)
    return _write(directory, file, key, builder.sign(ca_key, hashes.SHA256()), password)


def certify_node(directory: Path, cluster: str, node_id: int, host: str) -> Path:
    """Makes node-N.pem and its key with the CA in the directory. Raises OSError, ValueError."""
    hosts = dict.fromkeys((host, *HERE))
    return make_certificate(directory, f"node-{node_id}", node_name(cluster, node_id), hosts)


def is_for_host(path: Path, host: str) -> bool:
    """Whether the certificate in this file names the host, and has not ended. Raises OSError."""
    certificate = read_fields(path)[0]
    return certificate.has_host(host) and certificate.not_after > datetime.now(UTC)


def has_signed(ca: x509.Certificate, certificate: x509.Certificate) -> bool:
    """Return whether the CA has issued the certificate."""
    try:
        certificate.verify_directly_issued_by(ca)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def signed_again(directory: Path, old: x509.Certificate, hosts: Iterable[str], now: datetime) -> bytes:
    """Return the PEM of a certificate like `old` that is valid for DAYS more days, and for the hosts too.

    It begins with the CA, so the peers accept it even if `now` is ahead. Raises OSError and ValueError."""
    ca, ca_key = _load_ca(directory, now)
    if not any(has_signed(each, old) for each in read_certificates(directory / "ca.pem")):
        raise ValueError(f"it is not signed by a CA in {directory / 'ca.pem'}")
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(ca.subject)
        .public_key(old.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(ca.not_valid_before_utc)
        .not_valid_after(now + timedelta(days=DAYS))
    )
    for extension in old.extensions:
        value = extension.value
        if isinstance(value, x509.SubjectAlternativeName):
            value = x509.SubjectAlternativeName(dict.fromkeys([*value, *map(_host, hosts)]))
        elif isinstance(value, x509.AuthorityKeyIdentifier):  # the CA differs during a rotation
            value = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key())
        builder = builder.add_extension(value, extension.critical)
    return builder.sign(ca_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def _load_ca(directory: Path, now: datetime) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    file, key_file = directory / "ca.pem", directory / "ca.key"
    try:
        cas, key = read_certificates(file), read_key(key_file)
    except UnfitFileError as error:
        raise ValueError(str(error)) from None
    ca = next((each for each in cas if each.public_key() == key.public_key()), None)
    if ca is None or not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError(f"{key_file} is not the key of {file}")
    if ca.not_valid_after_utc <= now:
        raise ValueError(f"{file} expired on {ca.not_valid_after_utc:%Y-%m-%d}: create a new CA with --dir")
    return ca, key


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey, days: int, now: datetime | None
) -> x509.CertificateBuilder:
    begin = (now or datetime.now(UTC)) - _EARLIER
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(begin + timedelta(days=days))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _host(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _write(
    directory: Path,
    file: str,
    key: ec.EllipticCurvePrivateKey,
    certificate: x509.Certificate,
    password: str = "",
) -> Path:
    """Writes the certificate last, so that none is left without its key."""
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    files = {"key": (secret, 0o600)}
    if password:
        files["p12"] = (_for_browsers(file, key, certificate, password), 0o600)
    files["pem"] = (certificate.public_bytes(serialization.Encoding.PEM), 0o644)
    paths = {kind: directory / f"{file}.{kind}" for kind in files}
    for path in paths.values():
        if path.exists():
            raise FileExistsError(f"{path} exists and is never overwritten: move it away first")
    directory.mkdir(parents=True, exist_ok=True)
    for kind, (data, mode) in files.items():
        with os.fdopen(os.open(paths[kind], os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as written:
            written.write(data)
    return paths["pem"]


def _for_browsers(
    name: str, key: ec.EllipticCurvePrivateKey, certificate: x509.Certificate, password: str
) -> bytes:
    """PKCS #12. macOS takes no newer algorithms than these, and no file without a password."""
    how = serialization.PrivateFormat.PKCS12.encryption_builder().kdf_rounds(2048)
    how = how.key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC).hmac_hash(hashes.SHA1())
    return pkcs12.serialize_key_and_certificates(
        name.encode(), key, certificate, None, how.build(password.encode())
    )
