// Package ber converts the lengths in a BER-encoded private key (ITU-T X.690) to the form that DER
// requires, so that the standard library can parse the key.
package ber

import (
	"bytes"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"
)

const (
	maxDepth    = 8    // PKCS #8 keys nest less deeply
	constructed = 0x20 // tag bit: the contents are further values
	longForm    = 0x80 // length bit: the low bits count the bytes of the length; none means indefinite
)

// ToDER re-encodes the single value in raw with definite, minimal lengths. It reports false if raw
// is malformed. The contents of primitive values, such as the octet string that holds the key, are
// copied unchanged. The result is the only copy that ToDER makes, and the caller must clear it.
func ToDER(raw []byte) (der []byte, ok bool) {
	// An indefinite length takes three bytes, and so does a definite one below 64 KiB.
	buffer := make([]byte, len(raw))
	in, out := cryptobyte.String(raw), cryptobyte.NewFixedBuilder(buffer[:0])
	ok = convert(out, &in, maxDepth) && in.Empty()
	der, err := out.Bytes()
	if !ok || err != nil {
		clear(buffer)
		return nil, false
	}
	return der, true
}

// convert moves one value from in to out.
func convert(out *cryptobyte.Builder, in *cryptobyte.String, depth int) (ok bool) {
	var tag, first uint8
	if depth == 0 || !in.ReadUint8(&tag) || !in.ReadUint8(&first) {
		return false
	}
	out.AddASN1(asn1.Tag(tag), func(out *cryptobyte.Builder) {
		if first == longForm {
			ok = tag&constructed != 0 && convertIndefinite(out, in, depth-1)
			return
		}
		var contents cryptobyte.String
		contents, ok = readContents(in, first)
		if tag&constructed == 0 {
			out.AddBytes(contents)
			return
		}
		for ok && !contents.Empty() {
			ok = convert(out, &contents, depth-1)
		}
	})
	return ok
}

// convertIndefinite moves values from in to out until the end-of-contents marker.
func convertIndefinite(out *cryptobyte.Builder, in *cryptobyte.String, depth int) bool {
	end := []byte{0, 0}
	for !bytes.HasPrefix(*in, end) {
		if !convert(out, in, depth) {
			return false
		}
	}
	return in.Skip(len(end))
}

// readContents reads the rest of a definite length that begins with the byte first, and then that
// many bytes.
func readContents(in *cryptobyte.String, first uint8) (contents []byte, ok bool) {
	length := int(first)
	if first&longForm != 0 {
		length = 0
		for range first &^ longForm {
			var digit uint8
			if !in.ReadUint8(&digit) || length > len(*in) {
				return nil, false
			}
			length = length<<8 | int(digit)
		}
	}
	ok = in.ReadBytes(&contents, length)
	return contents, ok
}
