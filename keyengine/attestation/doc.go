// Package attestation verifies Nitro Enclaves and NitroTPM attestation documents and encrypts data
// to the attested party.
//
// A document is a COSE_Sign1 structure (RFC 9052), signed with ES384. Its CBOR payload holds the
// measurements of the running software (PCRs), a timestamp and a public key. [Parse] checks the
// format of untrusted bytes. [Document.Verify] checks the certificate chain against trusted roots
// at a given time, then the signature. [Seal] encrypts to the verified document's public key,
// producing a CMS EnvelopedData (RFC 5652) with RSAES-OAEP-SHA256 and AES-256-CBC.
//
//	d, err := attestation.Parse(document)
//	err = d.Verify(roots, now)
//	to, err := d.Recipient()
//	sealed, err := attestation.Seal(random, to, plaintext)
//
// The package has no built-in roots and does not evaluate PCRs or check revocation lists. It does
// not detect replays: a document can be reused while its certificates are valid, but only the
// attested party can decrypt the response. All functions are safe for concurrent use.
package attestation
