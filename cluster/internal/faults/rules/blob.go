package rules

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
)

// A Blob describes the CiphertextBlob of a failed request. It has none of the bytes, because a client may have sent a
// plaintext by mistake.
type Blob struct {
	Form BlobForm
	Size int            // in bytes
	Key  ciphertext.Key // from the header, for BlobValid
}

// BlobForm says how a CiphertextBlob relates to the format of Meridian's symmetric ciphertexts.
type BlobForm int

// The forms of a blob.
const (
	BlobForeign  BlobForm = iota // none of the following
	BlobValid                    // well formed, but not necessarily authentic
	BlobDamaged                  // it only starts like a ciphertext
	BlobBase64                   // a ciphertext as base64 text
	BlobHex                      // a ciphertext as hexadecimal text
	BlobPrinted                  // a ciphertext as Python prints bytes
	BlobEmbedded                 // a ciphertext after other bytes
)

// describeBlob describes a request's CiphertextBlob, which is in base64. It returns nil if there is no usable one.
func describeBlob(field []byte) *Blob {
	if len(field) == 0 || len(field) > base64.StdEncoding.EncodedLen(ciphertext.MaxBytes) {
		return nil
	}
	raw, err := base64.StdEncoding.AppendDecode(nil, field)
	if err != nil {
		return nil
	}
	if parsed, err := ciphertext.Parse(raw); err == nil {
		return &Blob{Form: BlobValid, Size: len(raw), Key: parsed.Key}
	}
	return &Blob{Form: malformedForm(raw), Size: len(raw)}
}

func malformedForm(raw []byte) BlobForm {
	magic := []byte(ciphertext.Magic)
	text := bytes.TrimLeft(raw, "b'\" \n") // also of a printed bytes value, or a quoted string
	_, rest, hasMagic := bytes.Cut(raw, magic)
	switch {
	case bytes.HasPrefix(raw, magic):
		return BlobDamaged
	case bytes.HasPrefix(text, base64.StdEncoding.AppendEncode(nil, magic)):
		return BlobBase64
	case bytes.HasPrefix(bytes.ToLower(text), hex.AppendEncode(nil, magic)):
		return BlobHex
	case bytes.HasPrefix(text, []byte(`MK\x01`)):
		return BlobPrinted
	case hasMagic:
		if _, err := ciphertext.Parse(append(magic, rest...)); err == nil {
			return BlobEmbedded
		}
	}
	return BlobForeign
}
