package keyring

import (
	"errors"
	"fmt"
	"io"
)

// ErrToken means that a token was modified, or was issued under another key or for another purpose.
var ErrToken = errors.New("token is invalid or was not issued by this Region")

// SealToken encrypts an opaque token, such as a grant token, that a client will present later. Each
// purpose uses a separate derived key.
func (r *Ring) SealToken(rand io.Reader, purpose string, plaintext []byte) ([]byte, error) {
	aead, err := derivedCipher(r.token, "meridian/token/1/"+purpose)
	if err != nil {
		return nil, fmt.Errorf("seal %s token: %w", purpose, err)
	}
	token, err := sealRandom(rand, aead, nil, nil, plaintext)
	if err != nil {
		return nil, fmt.Errorf("seal %s token: %w", purpose, err)
	}
	return token, nil
}

// OpenToken decrypts a token from SealToken. It returns ErrToken if the token is invalid.
func (r *Ring) OpenToken(purpose string, token []byte) ([]byte, error) {
	aead, err := derivedCipher(r.token, "meridian/token/1/"+purpose)
	if err != nil {
		return nil, fmt.Errorf("open %s token: %w", purpose, err)
	}
	plaintext, ok := openRandom(aead, nil, token)
	if !ok {
		return nil, ErrToken
	}
	return plaintext, nil
}
