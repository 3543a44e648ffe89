package keyring

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// Sessions encrypts STS session tokens with a cluster-wide key. Tokens are encrypted rather than
// signed because they contain the secret access key. The key is not part of a Region's ring because
// sessions are valid in every Region.
//
// The key has its own file next to cluster.json. If the file is lost, a new key is generated, which
// invalidates all sessions.
type Sessions struct {
	root      *Root
	clusterID string
}

// OpenSessions loads the cluster's session key, creating it if necessary. If several processes race
// to create it, all of them use the winner's key.
func OpenSessions(path, clusterID string, rand io.Reader) (*Sessions, error) {
	root, err := LoadRoot(path)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = CreateRoot(path, rand)
		if err == nil || errors.Is(err, fs.ErrExist) {
			root, err = LoadRoot(path)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("load session token key: %w", err)
	}
	return &Sessions{root: root, clusterID: clusterID}, nil
}

// Seal encrypts a session into a token.
func (s *Sessions) Seal(rand io.Reader, plaintext []byte) ([]byte, error) {
	aead, err := derivedCipher(s.root.Material, "meridian/session/1/"+s.clusterID)
	if err != nil {
		return nil, fmt.Errorf("seal session token: %w", err)
	}
	token, err := sealRandom(rand, aead, nil, nil, plaintext)
	if err != nil {
		return nil, fmt.Errorf("seal session token: %w", err)
	}
	return token, nil
}

// Open decrypts a session token. It returns ErrToken if the token is invalid.
func (s *Sessions) Open(token []byte) ([]byte, error) {
	aead, err := derivedCipher(s.root.Material, "meridian/session/1/"+s.clusterID)
	if err != nil {
		return nil, fmt.Errorf("open session token: %w", err)
	}
	plaintext, ok := openRandom(aead, nil, token)
	if !ok {
		return nil, ErrToken
	}
	return plaintext, nil
}
