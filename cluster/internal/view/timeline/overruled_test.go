package timeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Region us fails with two unreplicated changes, and eu is force-promoted. Then eu fails with one
// unreplicated change, and ap is force-promoted. Finally us and eu rejoin.
func TestOverruledChanges(t *testing.T) {
	var events []adminapi.Event
	for i, line := range strings.Split(strings.TrimSpace(`
us FamilyCreated       1.0     -
eu ReplicaCreated      1.1     -
ap ReplicaCreated      1.1     -
us ReplicaReported     1.2     -
eu RecordAccepted      1.2     -
ap RecordAccepted      1.2     -
us RotationStarted     1.3     -
us RotationSet         1.4     -
eu PrimaryForced       1@eu.2.1 -
ap RecordAccepted      1@eu.2.1 -
eu RotationSet         1@eu.2.2 -
ap PrimaryForced       2@ap.3.1 -
us Returned            2@ap.3.1 1.4
eu Returned            2@ap.3.1 1@eu.2.2
ap ReplicaReported     2@ap.3.2 -
us RecordAccepted      2@ap.3.2 -
`), "\n") {
		f := strings.Fields(line)
		events = append(events, adminapi.Event{
			Region: f[0], Key: "k", Type: f[1], Seq: uint64(i), Time: fmt.Sprintf("2026-01-01T00:00:%02dZ", i),
			Data: fmt.Appendf(nil, `{"record":{"version":%q,"writer":"x"},"overruled":%q}`, f[2], strings.TrimPrefix(f[3], "-")),
		})
	}
	o, got := NewOverruled(), []string{}
	for _, e := range events {
		for _, w := range o.Add(&Entry{Event: e}) {
			got = append(got, e.Region+": "+w.Type+" "+parse(logevent.Decode(&w.Event).Record.Version).text)
		}
	}
	if want := []string{"us: RotationStarted 1.3", "us: RotationSet 1.4", "eu: RotationSet 1@eu.2.2"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
