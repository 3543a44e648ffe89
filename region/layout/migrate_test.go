package layout

import (
	"os"
	"testing"
)

func TestMigrateText(t *testing.T) {
	for stored, want := range map[string]string{
		"a\x00:\x00":         "\xff\xfea\x00:\x00",
		"\x00a\x00:":         "\xfe\xff\x00a\x00:",
		"\xff\xfea\x00:\x00": "\xff\xfea\x00:\x00",
		"a:":                 "a:",
		"a":                  "a",
	} {
		d := Dir(t.TempDir())
		paths := []string{
			d.IdentityFile(), LastIdentity(d.IdentityFile()), d.ThrottleFile(), d.AttestationRoots(), d.StartRules(),
		}
		for _, path := range paths {
			if err := WriteText(path, []byte(stored), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			if err := d.MigrateText(); err != nil {
				t.Fatal(err)
			}
		}
		for _, path := range paths {
			if got, _ := os.ReadFile(path); string(got) != want {
				t.Errorf("%s: %q became %q, want %q", path, stored, got, want)
			}
		}
	}
}
