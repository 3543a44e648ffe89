package operate

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestDiagnoseEnvironment(t *testing.T) {
	for _, tc := range []struct {
		name, value string
		found       bool
	}{
		{"AWS_ENDPOINT_URL", "http://127.0.0.1:4566", true},
		{"AWS_ENDPOINT_URL_KMS", "http://127.0.0.1:1", true},
		{"AWS_ENDPOINT_URL_KMS", "http://127.0.0.1:4566/", false},
		{"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "TRUE", true},
		{"AWS_SESSION_TOKEN", "x", true},
		{"AWS_ENDPOINT_URL_STS", "http://127.0.0.1:1", true},
		{"AWS_USE_FIPS_ENDPOINT", "true", true},
		{"HTTP_PROXY", "http://proxy", true},
	} {
		env := func(name string) string {
			if name == tc.name {
				return tc.value
			}
			return ""
		}
		found := false
		for _, f := range Diagnose(t.Context(), filepath.Join(t.TempDir(), "none"), env) {
			found = found || f.Grade == Warning && f.About == tc.name
		}
		if found != tc.found {
			t.Errorf("%s=%s: found %v", tc.name, tc.value, found)
		}
	}
}

func TestPlanRejectsInvalidOptions(t *testing.T) {
	for _, o := range []Options{
		{Nodes: 10},
		{Nodes: -1},
		{Port: 70000},
		{Port: -1},
		{Regions: []string{"us-east-1", "us-east-1"}},
		{Regions: []string{"../up"}},
		{Regions: make([]string, 21)},
	} {
		if _, err := plan(o); !errors.Is(err, ErrUsage) {
			t.Errorf("plan(%+v) returned %v, want ErrUsage", o, err)
		}
	}
}

// TestUnusablePort checks that a non-local address is not reported as a port conflict.
func TestUnusablePort(t *testing.T) {
	file, err := plan(Options{})
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{Dir: layout.Dir(t.TempDir()), File: file}
	err = c.checkPorts([]port{{addr: "192.0.2.1:80", label: "gateway"}}) // TEST-NET-1, never a local address
	if err == nil || !strings.Contains(err.Error(), "cannot listen on 192.0.2.1:80 (gateway)") || strings.Contains(err.Error(), "taken") {
		t.Error(err)
	}
}

// TestAttackFileModes checks that other users can read no file of a new cluster except .gitignore and
// cluster.json, which holds only addresses and public keys, even in a world-readable directory.
func TestAttackFileModes(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	file := &Identity{Path: "identity.yaml", Text: []byte("accounts: []\n")}
	if _, err := Prepare(dir, Options{Nodes: 1, AnyPort: true, Identity: file}, process.Program{}, func(string, ...any) {}); err != nil {
		t.Fatal(err)
	}
	found := 0
	if err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		public := e.Name() == "cluster.json" || e.Name() == ".gitignore"
		switch others := info.Mode().Perm() & 0o077; {
		case e.IsDir() && others&0o011 == 0:
			return fs.SkipDir // inaccessible to other users
		case !e.IsDir() && others != 0 && !public && info.Size() > 0:
			t.Errorf("others can read %s", path)
		}
		found++
		return nil
	}); err != nil || found < 3 {
		t.Errorf("%d files looked at: %v", found, err)
	}
}

// TestRemoteNodeAddresses checks that a machine's first node uses the Region's port, and is exposed
// to clients only if the gateway is.
func TestRemoteNodeAddresses(t *testing.T) {
	hosts := map[string]string{"us-east-1/2": "b.example.com", "us-east-1/3": "b.example.com"}
	open := "0.0.0.0"
	for listen, callers := range map[*string]string{nil: "127.0.0.1", &open: "b.example.com"} {
		c, err := plan(Options{Regions: []string{"us-east-1"}, Hosts: hosts, Access: Access{Listen: listen}})
		if err != nil {
			t.Fatal(err)
		}
		n := c.Regions[0].Nodes
		if n[0].Remote {
			t.Error("node 1 is remote, want local")
		}
		if n[0].KMS != "127.0.0.1:4577" {
			t.Errorf("KMS address of node 1 = %q, want 127.0.0.1:4577", n[0].KMS)
		}
		if !n[1].Remote {
			t.Error("node 2 is local, want remote")
		}
		if n[1].KMS != callers+":4576" {
			t.Errorf("KMS address of node 2 = %q, want %q", n[1].KMS, callers+":4576")
		}
		if n[1].Internal != "b.example.com:5576" {
			t.Errorf("internal address of node 2 = %q, want %q", n[1].Internal, "b.example.com:5576")
		}
		if n[2].NATS != "b.example.com:6579" {
			t.Errorf("NATS address of node 3 = %q, want %q", n[2].NATS, "b.example.com:6579")
		}
	}
	if _, err := plan(Options{Regions: []string{"us-east-1"}, Hosts: map[string]string{"us-east-1/4": "b"}}); err == nil {
		t.Error("plan accepted a host for a nonexistent node")
	}
	for host, good := range map[string]bool{
		"b": true, "b.example.com": true, "10.0.0.1": true, "fd00::1": true, "us_east_1.default.svc": true,
		"": false, "0.0.0.0": false, "::": false, "b c": false, "b:80": false, "-b": false, "b..c": false, "b/../c": false,
	} {
		if err := membership.CheckHost(host); (err == nil) != good {
			t.Errorf("CheckHost(%q) = %v, want valid: %t", host, err, good)
		}
	}
}

func TestProxyExemptionInBothSpellings(t *testing.T) {
	env := map[string]string{"HTTP_PROXY": "http://proxy", "NO_PROXY": "*", "no_proxy": "*"}
	found := environmentFindings("127.0.0.1:4566", func(name string) string { return env[name] })
	if found[0].Grade != Good {
		t.Errorf("got %+v, want no warning", found)
	}
}
