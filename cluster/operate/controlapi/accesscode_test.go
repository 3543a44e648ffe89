package controlapi

import (
	"os"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestRequired(t *testing.T) {
	for _, c := range []struct {
		name     string
		file     layout.Cluster
		identity string
		want     bool
	}{
		{name: "on loopback"},
		{name: "exposed", file: layout.Cluster{Listen: "0.0.0.0"}, want: true},
		{name: "public credentials", file: layout.Cluster{Listen: "0.0.0.0", PublicCredentials: true}},
		{name: "development keys disabled", identity: "developmentKeys: false\naccounts: []", want: true},
		{name: "invalid identity file", identity: "[", want: true},
	} {
		dir := layout.Dir(t.TempDir())
		if c.identity != "" {
			if err := os.WriteFile(dir.IdentityFile(), []byte(c.identity), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := AccessCodeRequired(&client.Client{Dir: dir, Layout: &c.file}); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

func TestCodeRotatesAndExpires(t *testing.T) {
	dir := layout.Dir(t.TempDir())
	issue := func() string {
		t.Helper()
		code, err := IssueAccessCode(dir)
		if err != nil || !ValidAccessCode(dir, code) {
			t.Fatalf("the issued code %q is not valid: %v", code, err)
		}
		return code
	}
	setAge := func(age time.Duration) {
		t.Helper()
		if err := os.Chtimes(dir.ConsoleCode(), time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
	}
	if ValidAccessCode(dir, "") {
		t.Error("an empty code is valid before one was issued")
	}
	first := issue()
	if info, err := os.Stat(dir.ConsoleCode()); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the code is not private: %v, %v", info, err)
	}
	if ValidAccessCode(dir, "") || ValidAccessCode(dir, first[1:]) {
		t.Error("a wrong code is valid")
	}
	setAge(5 * time.Hour)
	if issue() != first {
		t.Error("the code changed in the first half of its lifetime")
	}
	setAge(11 * time.Hour)
	if !ValidAccessCode(dir, first) {
		t.Error("the code expired early")
	}
	second := issue()
	if ValidAccessCode(dir, first) {
		t.Error("the code was not replaced in the second half of its lifetime")
	}
	setAge(13 * time.Hour)
	if ValidAccessCode(dir, second) || ValidAccessCode(dir, "") {
		t.Error("a code is valid after the expiry")
	}
}
