package trust

import "testing"

// BenchmarkHandshake measures both sides of a mutual TLS handshake.
func BenchmarkHandshake(b *testing.B) {
	a := newAuthority(b)
	local, remote := a.identity(b, first), a.identity(b, second)
	for b.Loop() {
		near, far := connPair(b)
		if _, _, err := connectTLS(b, near, far, remote, local, first.ID, admitAll); err != nil {
			b.Fatal(err)
		}
		near.Close()
		far.Close()
	}
}

func BenchmarkIdentity(b *testing.B) {
	a := newAuthority(b)
	for b.Loop() {
		a.identity(b, first)
	}
}
