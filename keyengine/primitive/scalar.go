package primitive

import (
	"errors"
	"fmt"
	"io"
)

var errRandomness = errors.New("random source produced no valid private scalar")

// Scalar generates a private scalar by rejection sampling (FIPS 186-5, section A.2.2): it reads
// big-endian candidates of the given bit length from rand until use accepts one. At least half of
// all candidates are valid on any curve, so 128 rejections mean that rand is broken.
//
// The standard library's key generators are unsuitable because they ignore the caller's random
// source.
func Scalar(rand io.Reader, bits int, use func(scalar []byte) error) error {
	b := make([]byte, (bits+7)/8)
	defer clear(b)
	for range 128 {
		if _, err := io.ReadFull(rand, b); err != nil {
			return fmt.Errorf("read randomness: %w", err)
		}
		b[0] &= 0xff >> (8*len(b) - bits)
		if use(b) == nil {
			return nil
		}
	}
	return errRandomness
}
