package attach

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBroker(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	offered, same, other := write("offered.yaml", "a"), write("same.yaml", "a"), write("other.yaml", "b")
	offer := Offer{SeedFile: offered, IdentityFile: offered, SeedRegions: []string{"us-east-1"}}
	regions := func(context.Context, []string) []string { return []string{"us-east-1", "eu-west-1"} }

	for name, tt := range map[string]struct {
		req             Request
		problem, wanted string
	}{
		"no options":     {req: Request{Test: "t"}},
		"same contents":  {req: Request{Test: "t", SeedFile: same, IdentityFile: same}},
		"other identity": {req: Request{Test: "t", IdentityFile: other}, problem: "pass `--identity other.yaml`"},
		"missing file":   {req: Request{Test: "t", SeedFile: dir + "/none"}, problem: "pass `--seed-file none`"},
		"private":        {req: Request{Test: "t", StartsOwn: true}, problem: "t started a server of its own"},
		"a server":       {req: Request{StartsOwn: true}, problem: "the command started a Meridian server"},
		"missing Region": {
			req:     Request{Test: "t", Regions: []string{"us-east-1", "us-west-2"}},
			problem: "`--regions us-east-1,us-west-2,eu-west-1`",
		},
		"seeded elsewhere": {
			req:     Request{Test: "t", SeedFile: same, Regions: []string{"eu-west-1"}},
			problem: "`--seed-file same.yaml --regions eu-west-1,us-east-1`",
			wanted:  "eu-west-1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := Listen(offer, regions)
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			t.Setenv(Variable, b.url)

			attached, err := CanAttach(t.Context(), tt.req)
			if err != nil {
				t.Fatal(err)
			}
			if attached != (tt.problem == "") {
				t.Errorf("attached = %t", attached)
			}
			if got := b.Problem(); !strings.Contains(got, tt.problem) || attached != (got == "") {
				t.Errorf("problem = %q, want %q in it", got, tt.problem)
			}
			if got := b.WantedRegion(); got != tt.wanted {
				t.Errorf("wanted Region = %q, want %q", got, tt.wanted)
			}
		})
	}
}
