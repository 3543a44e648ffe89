package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
)

// Package inprocess tests the effect of each of its flags. The others need a line in serve.txtar.
func TestEveryFlagOfServeIsTested(t *testing.T) {
	transcript, err := os.ReadFile("testdata/serve.txtar")
	if err != nil {
		t.Fatal(err)
	}
	server := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(inprocess.ServeConfig).Register(server)
	a := &app{out: io.Discard, err: io.Discard, env: os.Getenv}
	a.serve().Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && server.Lookup(f.Name) == nil && !strings.Contains(string(transcript), " --"+f.Name) {
			t.Errorf("testdata/serve.txtar does not show that --%s takes effect or warns", f.Name)
		}
	})
}
