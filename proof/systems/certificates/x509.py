"""Writes certificates and revocation lists as DER, also wrong ones. OpenSSL makes the keys and signs."""

import base64
import hashlib
import ipaddress
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path

DAY = 86_400
UTF8, PRINTABLE = 0x0C, 0x13

KEY_KINDS = {
    "p256": ["EC", "-pkeyopt", "ec_paramgen_curve:P-256"],
    "p384": ["EC", "-pkeyopt", "ec_paramgen_curve:P-384"],
    "p521": ["EC", "-pkeyopt", "ec_paramgen_curve:P-521"],
    "rsa2048": ["RSA", "-pkeyopt", "rsa_keygen_bits:2048"],
    "rsa1024": ["RSA", "-pkeyopt", "rsa_keygen_bits:1024"],
    "ed25519": ["ED25519"],
}
ECDSA_IDS = {"sha1": "4.1", "sha224": "4.3.1", "sha256": "4.3.2", "sha384": "4.3.3", "sha512": "4.3.4"}
RSA_IDS = {"sha1": 5, "sha224": 14, "sha256": 11, "sha384": 12, "sha512": 13}

KEY_USAGE, ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, NAME_CONSTRAINTS = "2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.30"
POLICIES, POLICY_MAPPINGS, POLICY_CONSTRAINTS, INHIBIT_ANY = "2.5.29.32", "2.5.29.33", "2.5.29.36", "2.5.29.54"
PURPOSES, DISTRIBUTION_POINTS, SUBJECT_KEY_ID, AUTHORITY_KEY_ID = "2.5.29.37", "2.5.29.31", "2.5.29.14", "2.5.29.35"


def value(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    if len(content) < 0x80:
        return bytes([tag, len(content)]) + content
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 + len(length)]) + length + content


def sequence(*parts: bytes) -> bytes:
    return value(0x30, *parts)


def integer(number: int, tag: int = 0x02) -> bytes:
    return value(tag, number.to_bytes(number.bit_length() // 8 + 1, "big"))


def identifier(dotted: str) -> bytes:
    first, second, *rest = map(int, dotted.split("."))
    content = b""
    for arc in [first * 40 + second, *rest]:
        shifts = range(7 * ((max(arc, 1).bit_length() - 1) // 7), -1, -7)
        content += bytes(arc >> shift & 0x7F | (0x80 if shift else 0) for shift in shifts)
    return value(0x06, content)


def flags(*bits: int) -> bytes:
    return value(0x03, bytes([7 - max(bits), sum(0x80 >> bit for bit in bits)]))


def moment(days_from_now: int) -> bytes:
    return value(0x17, time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + days_from_now * DAY)).encode())


def name(organisation: str, common_name: str | None = None, tag: int = UTF8) -> bytes:
    parts = [("2.5.4.10", organisation), ("2.5.4.3", common_name)]
    return sequence(*(value(0x31, sequence(identifier(id_), value(tag, text.encode()))) for id_, text in parts if text))


def general_name(text: str) -> bytes:
    """Encodes `dns:a.test`, `mail:a@b.test`, `uri:https://a.test`, `ip:10.0.0.1`, `ip:10.0.0.0/8` or `dir:Corp`."""
    kind, rest = text.split(":", 1)
    if kind == "dir":
        return value(0xA4, name(rest))
    if kind == "ip":
        network = ipaddress.ip_network(rest)
        return value(0x87, network.network_address.packed, network.netmask.packed if "/" in rest else b"")
    return value({"mail": 0x81, "dns": 0x82, "uri": 0x86}[kind], rest.encode())


def pem(label: str, der: bytes) -> str:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n"


def openssl(*arguments: str | Path, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=given, capture_output=True, check=True).stdout


class Key:
    def __init__(self, kind: str, file: Path) -> None:
        self.kind, self.file = kind, file
        openssl("genpkey", "-out", file, "-algorithm", *KEY_KINDS[kind])
        self.public = openssl("pkey", "-in", file, "-pubout", "-outform", "DER")
        self.id = hashlib.sha256(self.public).digest()[:20]

    def algorithm(self, digest: str) -> bytes:
        if self.kind == "ed25519":
            return sequence(identifier("1.3.101.112"))
        if self.kind.startswith("rsa"):
            return sequence(identifier(f"1.2.840.113549.1.1.{RSA_IDS[digest]}"), value(0x05))
        return sequence(identifier(f"1.2.840.10045.{ECDSA_IDS[digest]}"))

    def sign(self, body: bytes, digest: str, is_forged: bool = False) -> bytes:
        """Returns the body with its signature. A forged signature is well formed, but of another body."""
        message = self.file.with_suffix(".message")
        message.write_bytes(body + b"other" * is_forged)
        hashed = [] if self.kind == "ed25519" else ["-digest", digest]
        signature = openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.file, "-in", message, *hashed)
        return sequence(body, self.algorithm(digest), value(0x03, b"\0", signature))


@dataclass
class Certificate:
    common_name: str
    serial: int
    key_kind: str = "p256"
    organisation: str = "Corp"
    digest: str = "sha256"
    begins_days: int = -10
    ends_days: int = 10
    is_version_1: bool = False
    is_forged: bool = False
    # The issuer's name in capitals and as another kind of string, which is the same name.
    respells_issuer: bool = False
    extensions: dict[str, bytes] = field(default_factory=dict)
    critical: set[str] = field(default_factory=set)

    def subject(self) -> bytes:
        return name(self.organisation, self.common_name)

    def encode(self, key: Key, issuer: Certificate, issuer_key: Key) -> bytes:
        respelled = name(issuer.organisation.upper(), issuer.common_name.upper(), PRINTABLE)
        # OpenSSL needs them to tell the keys of one authority apart.
        key_ids = {SUBJECT_KEY_ID: value(0x04, key.id), AUTHORITY_KEY_ID: sequence(value(0x80, issuer_key.id))}
        listed = [
            sequence(identifier(id_), value(0x01, b"\xff") * (id_ in self.critical), value(0x04, content))
            for id_, content in (self.extensions | key_ids).items()
        ]
        body = sequence(
            b"" if self.is_version_1 else value(0xA0, integer(2)),
            integer(self.serial),
            issuer_key.algorithm(self.digest),
            respelled if self.respells_issuer else issuer.subject(),
            sequence(moment(self.begins_days), moment(self.ends_days)),
            self.subject(),
            key.public,
            b"" if self.is_version_1 else value(0xA3, sequence(*listed)),
        )
        return issuer_key.sign(body, self.digest, self.is_forged)


def revocation_list(issuer: Certificate, key: Key, serials: list[int]) -> bytes:
    entries = sequence(*(sequence(integer(serial), moment(-1)) for serial in serials)) if serials else b""
    return key.sign(sequence(key.algorithm("sha256"), issuer.subject(), moment(-1), moment(1), entries), "sha256")
