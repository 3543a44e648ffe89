package clusterflags

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
)

func TestEveryFlagIsDeclared(t *testing.T) {
	declared := []string{"seed-file"} // creates keys
	for _, s := range slices.Concat(settings.Fields(), settings.Files()) {
		declared = append(declared, strings.Fields(s.Flags)...)
		if s.Restart == 0 || s.Copy == 0 || s.Restore == 0 {
			t.Errorf("%s lacks an effect", s.Name)
		}
	}
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(Flags).Register(set)
	set.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(declared, f.Name) {
			t.Errorf("no setting has the flag --%s", f.Name)
		}
	})
}
