package chaos_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/internal/mutanttest"
)

// TestMutants injects defects of CreateKey, ReplicateKey and UpdatePrimaryRegion that show only during a partition, and
// that no response contradicts. The checker "logged" must find each in the writes of the life-cycle clients.
func TestMutants(t *testing.T) {
	const commit = "\tisRetry := w.isCommitted(call, command)\n"
	dropUnanswered := func(operation string) [3]string {
		return [3]string{"../../region/op_multiregion.go", commit, commit + `
			if !agreed && !isRetry && command.Operation() == "` + operation + `" && write.target != w.Place.Region {
				decision, err := keyengine.Decide(w.view(), w.facts(call), command)
				if err != nil {
					return nil, err
				}
				w.setSession(call, w.Store.Applied().Seq)
				if reply, ok := decision.Reply.(*Reply); ok {
					return reply, nil
				}
				return new(Reply), nil
			}
		`}
	}
	const newID = "\tid, err := w.newKeyID(call.Caller.Account, in.MultiRegion)\n"
	mutants := []struct {
		defect, symptom string
		edit            [3]string
	}{{
		"ReplicateKey is dropped if the other Region is silent", "ReplicateKey of key .* is missing from the event log",
		dropUnanswered("ReplicateKey"),
	}, {
		"UpdatePrimaryRegion is dropped if the other Region is silent",
		"UpdatePrimaryRegion of key .* is missing from the event log",
		dropUnanswered("UpdatePrimaryRegion"),
	}, {
		"CreateKey is executed twice while a link is down", "CreateKey of key .* was executed twice",
		[3]string{"../../region/op_key.go", newID, `
			for _, link := range w.relay.Lag() {
				if !link.LinkUp && link.PendingKeys > 0 && call.InvocationID != "again" {
					again := *call
					again.InvocationID = "again"
					_, _ = w.createKey(ctx, &again, in)
				}
			}
		` + newID},
	}}
	edits := map[string][][3]string{}
	for _, m := range mutants {
		edits[m.defect] = [][3]string{m.edit}
	}
	suite := mutanttest.Build(t, edits, ".")
	for _, m := range mutants {
		t.Run(m.defect, func(t *testing.T) {
			t.Log(suite.Kills(t, m.defect, ".", "^TestLifeCyclesRunThroughPartition$", regexp.MustCompile(m.symptom)))
		})
	}
}

// productMutants are defects that a release had, each with a seed for which TestProductSearch finds it.
var productMutants = []struct {
	defect  string
	seed    int
	symptom string // a regular expression; if empty, any violation or a panic
	edits   [][3]string
}{{
	// Scheduling decides which of the reset, the start and the server fails first, and with what error.
	// A node that still runs when the reset removes its files can also panic.
	"a reset races with a start", 6, "", [][3]string{
		{"../operate/controlapi/routes.go", "repairing(s, s.startRegion)", "s.startRegion"},
		{"../operate/controlapi/routes.go", "repairing(s, s.heal)", "s.heal"},
		{
			"../operate/inprocess/inprocess.go", "c.owner.Do(ctx, func(context.Context) error {\n\t\t// The caller may have read",
			"lifecycle.New().Do(ctx, func(context.Context) error {\n\t\t// The caller may have read",
		},
		{"../operate/controlapi/nodes.go", "r, err := s.withRegions(r, r.PathValue(\"region\"))", "var err error"},
	},
}, {
	"a Region stays down after start", 1, "but the faults are .*is stopped", [][3]string{
		{"../operate/controlapi/outage.go", "o.ended.Store(true)", ""},
		{"../operate/controlapi/nodes.go", "	for _, name := range names {\n		s.setOutage(layout.RegionOf(name), nil)\n	}\n", ""},
		{"../operate/controlapi/nodes.go", "return none{}, s.startNodes(r, region.Names())", "defer s.setOutage(region.Name, nil)\nreturn none{}, s.startNodes(r, region.Names())"},
		{"../operate/controlapi/faults.go", "	return s.startNodes(r, nodes) // also resumes", "for region := range outages {\ndefer s.setOutage(region, nil)\n}\nreturn s.startNodes(r, nodes)"},
	},
}, {
	"the link to a killed Region is up", 1, "shown as up", [][3]string{
		{"../../replication/relay.go", "links[i].LinkUp = false", ""},
	},
}, {
	"a stale Decrypt hides a rotation", 11, "called invalid", [][3]string{
		{"../../region/read_stale.go", " && apiErr.Code != kmsapi.InvalidCiphertextException", ""},
	},
}, {
	"an on-demand Region depends on a stopped one", 28, "No node in|explains a delay", [][3]string{{
		"../gateway/ondemand.go", "resp = g.queryNodes(e, inject.Directive{Authenticate: true}, g.timing.probeTimeout, g.pools()...)",
		`e.pool = g.pools()[max(slices.IndexFunc(g.pools(), func(p *pool) bool { return p.pick(nil, 0) != nil }), 0)]
		resp = g.proxy(e.w, e, inject.Directive{Authenticate: true})
		if resp.Status == http.StatusOK {
			clear(e.w.Header())
		}`,
	}},
}, {
	"a Region that has not reported counts as converged", 10, "a wait for convergence returned", [][3]string{
		{"../internal/client/lag.go", "round[c.Layout.Regions[i].Name] = report", "if report != nil {\nround[c.Layout.Regions[i].Name] = report\n}"},
		{"../internal/client/converge/wait.go", " || (len(report.Links) == 0 && len(round) > 1)", ""},
	},
}}

// TestProductMutants checks that TestProductSearch finds each of productMutants on the patched runtime, where
// it also replays every failure. The search continues after the recorded seed, because any change to the code
// changes the order of goroutines.
func TestProductMutants(t *testing.T) {
	edits := map[string][][3]string{}
	for _, m := range productMutants {
		edits[m.defect] = m.edits
	}
	binary := filepath.Join(t.TempDir(), "chaos.test")
	overlay := mutanttest.Overlay(t, edits)
	unsupported, _ := exec.Command("go", "run", "../../scripts/simgo", "check").Output() // the build reports errors
	if len(unsupported) > 0 {
		t.Skipf("%s", unsupported)
	}
	build := exec.CommandContext(t.Context(), "go", "run", "../../scripts/simgo",
		"test", "-c", "-vet=off", "-overlay", overlay, "-o", binary, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the mutants: %v\n%s", err, out)
	}
	for _, m := range productMutants {
		t.Run(m.defect, func(t *testing.T) {
			t.Parallel()
			run := exec.CommandContext(t.Context(), binary, "-test.run=^TestProductSearch$")
			run.Env = append(os.Environ(), "GOMAXPROCS=1", "MERIDIAN_MUTANT="+m.defect, "MERIDIAN_SEARCH_SHORTEN=1",
				fmt.Sprint("MERIDIAN_TEST_SEED=", m.seed), "MERIDIAN_TEST_SIZE=200")
			out, err := run.CombinedOutput()
			found := regexp.MustCompile(`seed \d+ VIOLATED.*(` + m.symptom + `)`).Find(out)
			if err == nil || found == nil || bytes.Contains(out, []byte(simulator.ErrNondeterministic.Error())) {
				t.Fatalf("the search did not detect and replay the mutant: %v\n%s", err, out)
			}
			t.Logf("%s", found)
		})
	}
}
