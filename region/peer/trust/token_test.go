package trust

import (
	"crypto/tls"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// TestTokenPinsServer checks that a joining machine connects only to the server that issued its
// token.
func TestTokenPinsServer(t *testing.T) {
	issued := NewToken("home.example:5576")
	token, err := ParseToken(issued.String() + "\n")
	if err != nil || token != issued || !token.Matches(issued.Bearer()) {
		t.Fatalf("%v became %v, %v", issued, token, err)
	}
	foreign := newAuthority(t).identity(t, Name{Role: Node, Node: "us-east-1/1", ID: "1"})
	for _, c := range []struct {
		who    string
		server func() (*tls.Config, error)
		good   bool
	}{
		{"who has it", issued.Server, true},
		{"who has another one for the same address", NewToken(issued.Addr).Server, false},
		{"a node in between", func() (*tls.Config, error) { return foreign.Gate(func(Name) error { return nil }).Config(), nil }, false},
	} {
		listening, err := c.server()
		if err != nil {
			t.Fatal(err)
		}
		near, far := connPair(t)
		arrived := make(chan error, 1)
		go func() {
			defer far.Close()
			s := tls.Server(far, listening)
			_, err := s.Read(make([]byte, 1))
			arrived <- err
		}()
		client := tls.Client(near, token.Client())
		_, err = client.Write([]byte("x"))
		near.Close()
		if got := errors.Join(err, <-arrived); (got == nil) != c.good {
			t.Errorf("%s: the handshake returned %v, want success: %t", c.who, got, c.good)
		}
	}
}

func TestInvalidTokens(t *testing.T) {
	issued := NewToken("10.0.0.1:5576")
	noAddress := issued
	noAddress.Addr = "here"
	for _, text := range []string{"", "m2", issued.String()[2:], issued.String()[:20], issued.String() + "=", noAddress.String(), "m2" + strings.Repeat("A", maxToken)} {
		if got, err := ParseToken(text); err == nil {
			t.Errorf("%q is %+v", text, got)
		}
	}
	changed := issued
	changed.Secret[3] ^= 1
	if issued.Matches(changed.Bearer()) || issued.Matches("") {
		t.Error("a wrong secret was accepted")
	}
}

// TestGrantIsBoundToOneNode checks that granted credentials authenticate only the node that they
// were issued to.
func TestGrantIsBoundToOneNode(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	local := ours.identity(t, first)
	granted, err := local.Grant(second, "kms.example.com")
	if err != nil {
		t.Fatal(err)
	}
	dir := layout.Dir(t.TempDir())
	if err := os.WriteFile(dir.JoinedCert(), granted, 0o600); err != nil {
		t.Fatal(err)
	}
	remote, err := Load(dir, &layout.Cluster{Authority: ours.root}, second)
	if err != nil {
		t.Fatal(err)
	}
	near, far := connPair(t)
	if _, far, err := connectTLS(t, near, far, remote, local, first.ID, admitAll); err != nil || Peer(far) != second {
		t.Errorf("it is taken for %v: %v", Peer(far), err)
	}
	near, far = connPair(t)
	if _, _, err := connectTLS(t, near, far, local, remote, second.ID, admitAll); err != nil {
		t.Errorf("it is not found: %v", err)
	}
	if served, err := remote.ExternalClientCert("whoever"); err != nil || served == nil || nameOf(served.Leaf) != (Name{Node: "kms.example.com"}) {
		t.Errorf("outside of the cluster it shows %+v, %v", served, err)
	}
	for _, other := range []Name{first, {Role: Gateway}, {Role: Operator}} {
		if _, err := Load(dir, &layout.Cluster{Authority: ours.root}, other); err == nil || !strings.Contains(err.Error(), "not for "+other.String()) {
			t.Errorf("it passes for %v: %v", other, err)
		}
	}
	if _, err := Load(dir, &layout.Cluster{Authority: theirs.root}, second); err == nil {
		t.Error("it counts in another cluster")
	}
}
