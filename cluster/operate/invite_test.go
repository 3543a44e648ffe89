package operate_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// startThreeNodes starts a cluster with one Region of three fake nodes.
func startThreeNodes(t *testing.T) *operate.Cluster {
	t.Helper()
	port := clustertest.FreePort(t, 1, 3)
	c := prepare(t, operate.Options{Regions: []string{east}, Nodes: 3, Port: port})
	up(t, c)
	return c
}

// invite runs Invite in the background, and returns the token and a channel for the result.
func invite(ctx context.Context, t *testing.T, c *operate.Cluster, within time.Duration) (string, <-chan error) {
	t.Helper()
	tokens, ended := make(chan string, 1), make(chan error, 1)
	go func() {
		_, err := c.Invite(ctx, east, false, within, func(token string) { tokens <- token })
		ended <- err
	}()
	select {
	case token := <-tokens:
		return token, ended
	case err := <-ended:
		t.Fatal(err)
		return "", nil
	}
}

// TestTokenAdmitsOneNode checks that a modified token is rejected and that the valid token works
// exactly once. The node is never started, so Invite must roll it back.
func TestTokenAdmitsOneNode(t *testing.T) {
	c := startThreeNodes(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	text, ended := invite(ctx, t, c, time.Minute)
	join := func(token trust.Token) (string, error) {
		dir := filepath.Join(t.TempDir(), "away")
		_, _, err := membership.Join(t.Context(), dir, token, membership.JoinRequest{})
		if _, statErr := os.Stat(dir); err != nil && statErr == nil {
			t.Errorf("something is left in %s", dir)
		}
		return dir, err
	}
	token, err := trust.ParseToken(text)
	must(t, err)
	for text, change := range map[string]func(*trust.Token){
		"did not issue this token": func(token *trust.Token) { token.Secret[0] ^= 1 },
		"cannot reach the cluster": func(token *trust.Token) { token.Addr = "127.0.0.1:1" },
	} {
		changed := token
		change(&changed)
		wantError(t, second(join(changed)), nil, text)
	}

	dir, err := join(token)
	must(t, err)
	name := east + "/4"
	must(t, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		public := d.Name() == "node.json" || d.Name() == ".gitignore"
		if info, failed := d.Info(); err == nil && failed == nil && info.Mode().Perm()&0o077 != 0 && !public {
			t.Errorf("others may read %s", path)
		}
		return err
	}))
	if _, err := os.Stat(layout.Dir(dir).AuthorityKey()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the authority's key left its folder: %v", err)
	}
	ring, err := layout.Dir(dir).Node(name).Ring().Open()
	must(t, err)
	if ring.Region() != east {
		t.Errorf("it got the key ring of %s", ring.Region())
	}
	file, err := layout.ReadCluster(c.Dir)
	must(t, err)
	if n, ok := file.Node(name); !ok || !n.Remote {
		t.Errorf("the cluster has %+v", n)
	}
	wantError(t, second(join(token)), nil, "already used")
	wantError(t, second(operate.Open(dir, program(t), t.Logf)), operate.ErrUsage, "another host")
	wantError(t, second(operate.Prepare(dir, operate.Options{}, program(t), t.Logf)), operate.ErrUsage, "another host")

	cancel()
	wantError(t, <-ended, nil, "removed from the cluster")
	if file, err = layout.ReadCluster(c.Dir); err != nil || len(file.Nodes()) != 3 {
		t.Errorf("nodes %v, %v", file.Nodes(), err)
	}
}

// TestInvitationExpires checks that a token stops working when Invite times out.
func TestInvitationExpires(t *testing.T) {
	c := startThreeNodes(t)
	text, ended := invite(t.Context(), t, c, 50*time.Millisecond)
	token, err := trust.ParseToken(text)
	must(t, err)
	wantError(t, <-ended, operate.ErrUnknown, "the token has expired")
	_, _, err = membership.Join(t.Context(), filepath.Join(t.TempDir(), "away"), token, membership.JoinRequest{})
	wantError(t, err, nil, "cannot reach the cluster")
}
