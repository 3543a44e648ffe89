package chaos_test

import (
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
