"""Writes a Nitro Enclaves attestation document for tests to standard output. See docs/access.md.

usage: attestation.py ROOT_CERTIFICATE ROOT_KEY ENCLAVE_KEY [PCR0_IN_HEX]

Needs only Python and the openssl command.
"""

import subprocess
import sys
import time


def openssl(*args: str, stdin: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *args], input=stdin, stdout=subprocess.PIPE, check=True).stdout


def head(major_type: int, argument: int) -> bytes:
    """Returns the shortest start of a CBOR item (RFC 8949, section 3)."""
    if argument < 24:
        return bytes([major_type << 5 | argument])
    exponent = next(e for e in range(4) if argument < 256 ** (2**e))
    return bytes([major_type << 5 | 24 + exponent]) + argument.to_bytes(2**exponent, "big")


def cbor(value: object) -> bytes:
    if isinstance(value, int):
        return head(0, value) if value >= 0 else head(1, -1 - value)
    if isinstance(value, bytes):
        return head(2, len(value)) + value
    if isinstance(value, str):
        return head(3, len(value.encode())) + value.encode()
    if isinstance(value, list):
        return head(4, len(value)) + b"".join(cbor(item) for item in value)
    if isinstance(value, dict):
        return head(5, len(value)) + b"".join(cbor(name) + cbor(item) for name, item in value.items())
    raise TypeError(type(value))


def sign(key_file: str, message: bytes) -> bytes:
    """Returns an ES384 signature as COSE wants it: r and s with 48 bytes each, instead of OpenSSL's DER."""
    der = openssl("dgst", "-sha384", "-sign", key_file, stdin=message)
    r_end = 4 + der[3]
    r, s = der[4:r_end], der[r_end + 2 :]
    return r[-48:].rjust(48, b"\0") + s[-48:].rjust(48, b"\0")


def document(root_certificate: str, root_key: str, enclave_key: str, pcr0: str = "00" * 48) -> bytes:
    certificate = openssl("x509", "-in", root_certificate, "-outform", "DER")
    payload = cbor(
        {
            "module_id": "i-0123456789abcdef0-enc0123456789abcdef",
            "digest": "SHA384",
            "timestamp": int(time.time() * 1000),
            "pcrs": {0: bytes.fromhex(pcr0)},
            "certificate": certificate,
            "cabundle": [certificate],
            "public_key": openssl("pkey", "-in", enclave_key, "-pubout", "-outform", "DER"),
        }
    )
    protected = cbor({1: -35})  # the algorithm is ES384
    signature = sign(root_key, cbor(["Signature1", protected, b"", payload]))
    return cbor([protected, {}, payload, signature])


if __name__ == "__main__":
    if len(sys.argv) not in (4, 5):
        sys.exit(__doc__)
    sys.stdout.buffer.write(document(*sys.argv[1:]))
