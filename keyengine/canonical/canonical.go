// Package canonical encodes the values that Meridian stores, hashes, signs or sends as
// deterministic CBOR (RFC 8949, section 4.2).
//
// Equal values have equal encodings, so a hash or signature of the bytes identifies the value.
// Unmarshal accepts only the canonical encoding. It rejects duplicate or unsorted map keys, unknown
// struct fields, non-minimal integers, arrays of the wrong length, empty omitempty fields,
// indefinite lengths, tags, trailing bytes and invalid UTF-8. Nesting and item counts are limited,
// so decoding costs a small multiple of the input size. Callers must limit that size.
//
//	b := canonical.Marshal(record)
//	var record Record
//	err := canonical.Unmarshal(b, &record)
//
// Structs use `cbor:"N,keyasint"` tags, and field numbers are never reused. The package starts no
// goroutines and is safe for concurrent use.
package canonical

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"
)

// Decoding limits: nesting depth, and items per array or map.
const (
	MaxNesting = 16
	MaxItems   = 1 << 17
)

// ErrNonCanonical means that the input is valid CBOR but not the canonical encoding of its value.
var ErrNonCanonical = errors.New("not the canonical CBOR encoding of the value")

// Raw is an encoded CBOR value whose decoding is deferred.
type Raw = cbor.RawMessage

var (
	encoder = must(cbor.EncOptions{
		Sort:          cbor.SortCoreDeterministic,
		ShortestFloat: cbor.ShortestFloat16,
		NaNConvert:    cbor.NaNConvert7e00,
		InfConvert:    cbor.InfConvertFloat16,
		IndefLength:   cbor.IndefLengthForbidden,
		NilContainers: cbor.NilContainerAsEmpty,
		TagsMd:        cbor.TagsForbidden,
	}.EncMode())

	decoder = must(cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		MaxNestedLevels:   MaxNesting,
		MaxArrayElements:  MaxItems,
		MaxMapPairs:       MaxItems,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		UTF8:              cbor.UTF8RejectInvalid,
	}.DecMode())
)

// must panics on err. It is used only for the constant CBOR options.
func must[T any](mode T, err error) T {
	if err != nil {
		panic(err)
	}
	return mode
}

// Marshal returns the canonical encoding of v. It panics if v's type cannot be encoded, which is a
// programming error.
func Marshal(v any) []byte {
	b, err := encoder.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("canonical: encode %T: %v", v, err))
	}
	return b
}

// Unmarshal decodes b into v and rejects non-canonical input. v must point to a zero value, and its
// content is unspecified after an error.
//
// The CBOR decoder alone is too lenient: it truncates byte strings to fit Go arrays, accepts null
// as zero and ignores map key order. Unmarshal detects these cases by re-encoding v and comparing.
func Unmarshal(b []byte, v any) error {
	if err := UnmarshalTrusted(b, v); err != nil {
		return err
	}
	rest := expectWriter(b)
	if err := encoder.NewEncoder(&rest).Encode(v); err != nil || len(rest) > 0 {
		return fmt.Errorf("decode %T: %w", v, ErrNonCanonical)
	}
	return nil
}

// UnmarshalTrusted is like Unmarshal but skips the canonical encoding check, which halves its cost.
// Use it only for Marshal's own output from a trusted source, such as the checksummed local
// database.
func UnmarshalTrusted(b []byte, v any) error {
	if err := decoder.Unmarshal(b, v); err != nil {
		return fmt.Errorf("decode %T: %w", v, err)
	}
	return nil
}

// expectWriter is an io.Writer that fails unless the written data matches the expected bytes. It
// holds the bytes not yet matched.
type expectWriter []byte

// Write implements io.Writer.
func (w *expectWriter) Write(b []byte) (int, error) {
	if !bytes.HasPrefix(*w, b) {
		return 0, ErrNonCanonical
	}
	*w = (*w)[len(b):]
	return len(b), nil
}
