package chaos_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/mutanttest"
)

// TestMutants injects known bugs into the source and checks that the fault injection tests detect
// each one.
func TestMutants(t *testing.T) {
	found := regexp.MustCompile(`.*(VIOLATED|does not reproduce|hit a fatal error|by itself|was granted|still).*`)
	for _, planted := range []struct {
		defect, test, file, text, instead string
	}{{
		"state not flushed before log truncation", "TestSearch",
		"../../region/keystore/snapshot.go", "	if err := s.view.gen.db.Flush(); err != nil {\n		return nil, ", "	if err := error(nil); err != nil {\n		return nil, ",
	}, {
		"a node forgets its vote", "../../eventlog/raftlog/TestVoteSurvivesPowerLoss",
		"../../eventlog/raftlog/guard.go", "func (g *guard) Set(key, value []byte) error {\n", "func (g *guard) Set(key, value []byte) error {\n	if string(key) == \"LastVoteCand\" {\n		return nil\n	}\n",
	}, {
		"a lease lasts too long", "TestChangesCountAtOnce",
		"../../region/lease/holder.go", "int64(w.Sent+w.Left)", "int64(w.Sent+20*w.Left)",
	}} {
		t.Run(planted.defect, func(t *testing.T) {
			mutanttest.Finds(t, planted.test, [][3]string{{planted.file, planted.text, planted.instead}}, found, "MERIDIAN_SEARCH_FOR=5m", "MERIDIAN_FRESH_CHANGES=2000")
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
	"a reset races with a start", 1, "", [][3]string{
		{"../internal/controlapi/routes.go", "exclusively(s, s.startRegion)", "s.startRegion"},
		{"../internal/controlapi/routes.go", "exclusively(s, s.heal)", "s.heal"},
		{
			"../inprocess/inprocess.go", "c.owner.Do(ctx, func(context.Context) error {\n\t\t// The caller may have read",
			"lifecycle.New().Do(ctx, func(context.Context) error {\n\t\t// The caller may have read",
		},
		{"../internal/controlapi/nodes.go", "r, err := s.withRegions(r, r.PathValue(\"region\"))", "var err error"},
	},
}, {
	"a Region stays down after start", 1, "but the faults are .*is stopped", [][3]string{
		{"../internal/controlapi/outage.go", "o.ended.Store(true)", ""},
		{"../internal/controlapi/nodes.go", "	for _, name := range names {\n		s.setOutage(layout.RegionOf(name), nil)\n	}\n", ""},
		{"../internal/controlapi/nodes.go", "return none{}, s.startNodes(r, region.Names())", "defer s.setOutage(region.Name, nil)\nreturn none{}, s.startNodes(r, region.Names())"},
		{"../internal/controlapi/faults.go", "	return s.startNodes(r, nodes) // also resumes", "for region := range outages {\ndefer s.setOutage(region, nil)\n}\nreturn s.startNodes(r, nodes)"},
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
	"an on-demand Region depends on a stopped one", 17, "No node in|explains a delay", [][3]string{{
		"../frontdoor/ondemand.go", "resp = d.ask(x, inject.Directive{Authenticate: true}, d.timing.probeTimeout, d.pools()...)",
		`x.pool = d.pools()[max(slices.IndexFunc(d.pools(), func(p *pool) bool { return p.pick(nil, 0) != nil }), 0)]
		resp = d.proxy(x.w, x, inject.Directive{Authenticate: true})
		if resp.Status == http.StatusOK {
			clear(x.w.Header())
		}`,
	}},
}, {
	"a Region that has not reported counts as converged", 10, "a wait for convergence returned", [][3]string{
		{"../client/lag.go", "round[c.File.Regions[i].Name] = report", "if report != nil {\nround[c.File.Regions[i].Name] = report\n}"},
		{"../internal/converge/wait.go", " || (len(report.Links) == 0 && len(round) > 1)", ""},
	},
}}

// TestProductMutants checks that TestProductSearch finds each of productMutants. The search continues
// after the recorded seed, because a seed fixes neither scheduling nor the routes of a later API.
func TestProductMutants(t *testing.T) {
	edits := map[string][][3]string{}
	for _, m := range productMutants {
		edits[m.defect] = m.edits
	}
	suite := mutanttest.Build(t, edits, ".")
	for _, m := range productMutants {
		t.Run(m.defect, func(t *testing.T) {
			pattern := `seed \d+ VIOLATED.*(` + m.symptom + `)`
			if m.symptom == "" {
				pattern += `|(?m:^panic: .*)`
			}
			found := regexp.MustCompile(pattern)
			t.Log(suite.Kills(t, m.defect, ".", "^TestProductSearch$", found,
				fmt.Sprint("MERIDIAN_SEARCH_SEED=", m.seed), "MERIDIAN_SEARCH_FOR=5m", "MERIDIAN_SEARCH_SHORTEN=1"))
		})
	}
}
