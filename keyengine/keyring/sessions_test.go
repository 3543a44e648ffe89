package keyring

import (
	"bytes"
	"crypto/rand"
	"errors"
	"path/filepath"
	"sync"
	"testing"
)

// Nodes that start concurrently must agree on one session key and decrypt each other's tokens.
func TestConcurrentOpenSessions(t *testing.T) {
	path := filepath.Join(t.TempDir(), "session.key")
	all := make([]*Sessions, 16)
	var g sync.WaitGroup
	for i := range all {
		g.Go(func() {
			s, err := OpenSessions(path, "c", rand.Reader)
			if err != nil {
				t.Error(err)
			}
			all[i] = s
		})
	}
	g.Wait()
	if t.Failed() {
		return
	}
	sealed, err := all[0].Seal(rand.Reader, []byte("said"))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if plaintext, err := s.Open(sealed); err != nil || string(plaintext) != "said" {
			t.Fatalf("Open = %q, %v; want %q", plaintext, err, "said")
		}
	}
	for i := range sealed {
		bad := bytes.Clone(sealed)
		bad[i] ^= 1
		if _, err := all[0].Open(bad); !errors.Is(err, ErrToken) {
			t.Fatalf("with byte %d changed: %v", i, err)
		}
	}
	other, err := OpenSessions(path, "another cluster", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.Open(sealed); !errors.Is(err, ErrToken) {
		t.Errorf("a token of another cluster: %v", err)
	}
}
