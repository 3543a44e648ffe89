package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

func TestWaitOf(t *testing.T) {
	r := []string{"r"}
	for line, want := range map[string]*waitcause.Wait{
		"restart r --rolling":          {Goal: waitcause.AllReady, Places: r},
		"restart r":                    {Goal: waitcause.Started, Places: r},
		"heal --all":                   {Goal: waitcause.Started},
		"heal a b":                     {Goal: waitcause.Response},
		"stop r":                       {Goal: waitcause.Response, Places: r},
		"add r":                        {Goal: waitcause.Joined, Places: r},
		"remove r":                     {Goal: waitcause.Leader, Places: r},
		"force-promote k --region r":   {Goal: waitcause.Leader, Places: r},
		"share k --region r":           {Goal: waitcause.Leader, Places: r},
		"fence r --lost":               {Goal: waitcause.Delivered, Except: "r"},
		"clock advance 1h":             {Goal: waitcause.Delivered},
		"lag --wait-converged --key k": {Goal: waitcause.KeyConverged},
		"record stop --wait-converged": {Goal: waitcause.LinksConverged},
		"lag":                          {Goal: waitcause.Query},
		"chaos --running":              {Goal: waitcause.Delivered, Injects: true},
		"scenario run --world cluster": {Goal: waitcause.Delivered, Injects: true},
		"chaos":                        nil,
		"up --detach":                  nil,
		"pause r":                      nil,
		"events --follow":              nil,
	} {
		a := &app{env: func(string) string { return "" }}
		cmd, rest, err := a.root().Find(strings.Fields(line))
		kmstest.OK(t, err)
		kmstest.OK(t, cmd.ParseFlags(rest))
		var got *waitcause.Wait
		if wait, ok := a.waitOf(cmd, cmd.Flags().Args()); ok {
			got = &wait
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s waits for %+v, want %+v", line, got, want)
		}
	}
}

// A second terminal follows the advice after five seconds, which must end the wait.
func TestAdvisedCommandEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", "us-east-1,eu-west-1")
		api, err := controlapi.ForCluster(c.Client())
		kmstest.OK(t, err)
		run := func(ctx context.Context, terminal bool, line string) (stderr string) {
			var out, notes strings.Builder
			a := &app{out: &out, err: &notes, errIsTerminal: terminal, env: func(string) string { return "" }}
			a.target.Store(&target{remote: api})
			if _, err := a.execute(ctx, a.root(), strings.Fields(line)); err != nil {
				t.Errorf("%s: %v", line, err)
			}
			return strings.ReplaceAll(notes.String(), a.commandPrefix(), "meridian")
		}

		for _, tt := range []struct{ fault, cause, fix string }{
			{"kill eu-west-1", "eu-west-1/1 is stopped", "start eu-west-1/1"},
			{"sync pause eu-west-1", "replication is paused in eu-west-1", "sync resume"},
		} {
			ctx := t.Context()
			run(ctx, false, tt.fault)
			got := make([]string, 3)
			var waits sync.WaitGroup
			waits.Go(func() { got[0] = run(ctx, true, "lag --wait-converged") })
			waits.Go(func() { got[1] = run(ctx, false, "lag --wait-converged") })
			waits.Go(func() { got[2] = run(ctx, true, "lag --wait-converged -o json") })
			time.Sleep(5 * time.Second)
			run(ctx, false, tt.fix)
			waits.Wait()

			got[0], _, _ = strings.Cut(got[0], "\n") // the Regions may need some seconds to catch up
			want := []string{"waiting: " + tt.cause + ". Next: `meridian " + tt.fix + "`", "", ""}
			if !slices.Equal(got, want) {
				t.Errorf("after %s, a terminal, a pipe and -o json got %q, want %q", tt.fault, got, want)
			}
		}
	})
}
