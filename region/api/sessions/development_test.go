package sessions

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestDevelopmentKeys checks that the development keys work only on loopback and only if the
// identity file defines no keys, unless the operator opts in.
func TestDevelopmentKeys(t *testing.T) {
	const named = "accounts:\n- id: \"111122223333\"\n  root: {accessKeys: [{id: AKIAROOTEXAMPLE00001, secret: a-secret-for-tests}]}\n"
	for _, tt := range []struct {
		listen, file string
		public       bool
		want         Development
	}{
		{"", "", false, Development{Enabled: true}},
		{"127.8.9.1", "", false, Development{Enabled: true}},
		{"localhost", "accounts: []\n", false, Development{Enabled: true}},
		{"0.0.0.0", "", false, Development{}},
		{"::", "", false, Development{}},
		{"192.0.2.7", "", false, Development{}},
		{"kms.team.example", "developmentKeys: true\n", false, Development{}},
		{"0.0.0.0", "", true, Development{Enabled: true}},
		{"", named, false, Development{}},
		{"0.0.0.0", named, true, Development{}},
		{"", "developmentKeys: true\n" + named, false, Development{Enabled: true}},
		{"", "developmentKeys: false\n", false, Development{}},
	} {
		c := &layout.Cluster{Authority: []byte("a"), Host: "127.0.0.1", Listen: tt.listen, PublicCredentials: tt.public}
		var d *identity.Directory
		if tt.file != "" {
			var err error
			if d, err = identity.Parse([]byte(tt.file)); err != nil {
				t.Fatal(err)
			}
		}
		got := DevelopmentKeys(c, d)
		if explained := got.Reason != ""; got.Enabled != tt.want.Enabled || explained != (!got.Enabled || tt.public) {
			t.Errorf("listening on %q, asked for %v, with %q: %+v", tt.listen, tt.public, tt.file, got)
		}
	}
}

// TestLegacyClusterKeepsDevelopmentKeys checks clusters created by the first release, where keys in
// the identity file did not disable the development keys. They keep that behavior, with a warning,
// even after gaining a certificate authority.
func TestLegacyClusterKeepsDevelopmentKeys(t *testing.T) {
	const named = "accounts:\n- id: \"111122223333\"\n  root: {accessKeys: [{id: AKIAROOTEXAMPLE00001, secret: a-secret-for-tests}]}\n"
	for _, c := range []*layout.Cluster{{Host: "127.0.0.1"}, {Host: "127.0.0.1", Authority: []byte("a"), DevelopmentKeysStay: true}} {
		for text, work := range map[string]bool{named: true, "developmentKeys: true\n" + named: true, "developmentKeys: false\n" + named: false} {
			d, err := identity.Parse([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			got := DevelopmentKeys(c, d)
			if got.Enabled != work {
				t.Errorf("file %q: development keys work = %v, want %v", text, got.Enabled, work)
			}
			enabledByFile := text[:15] == "developmentKeys" && work
			if (got.Reason == "") != enabledByFile {
				t.Errorf("file %q: reason = %q, want it empty: %t", text, got.Reason, enabledByFile)
			}
		}
	}
}
