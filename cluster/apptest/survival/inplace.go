package survival

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// InPlace lists the faults that the user has left in a running cluster before a chaos run.
type InPlace []controlapi.Fault

// FaultsInPlace returns the faults that are active in c. It rejects a cluster whose replication is paused,
// because a run would only wait in vain for the Regions to converge.
func FaultsInPlace(ctx context.Context, c *operate.Cluster) (InPlace, error) {
	api, err := controlapi.ForCluster(c.Client())
	if err != nil {
		return nil, err
	}
	faults, err := api.Faults(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: list the cluster's faults: %w", operate.ErrUnknown, err)
	}
	for _, f := range faults {
		if f.Kind == controlapi.KindSyncPaused {
			return nil, fmt.Errorf("%w: the Regions cannot converge while the replication of %s is paused: "+
				"run `%s` first", operate.ErrUsage, f.A, f.Command)
		}
	}
	return faults, nil
}

// Excuse makes each violation inconclusive that one of the faults may have caused. The checkers allow only
// for the faults that the run has injected itself.
func (p InPlace) Excuse(verdicts []clients.Verdict) {
	for i, v := range verdicts {
		suspects := slices.DeleteFunc(slices.Clone(p), func(f controlapi.Fault) bool {
			return !canViolate(f, v.Checker)
		})
		if v.Violation == "" || len(suspects) == 0 {
			continue
		}
		verdicts[i].Violation = ""
		verdicts[i].Undecided = v.Violation + ", but these faults were in place before the run: " + suspects.String()
	}
}

// canViolate reports whether a fault can make a correct cluster fail a checker.
func canViolate(f controlapi.Fault, checker string) bool {
	switch {
	case f.Kind == controlapi.KindLag:
		return checker == "settled"
	case f.Kind == controlapi.KindRequest || f.Kind == controlapi.KindConsistency: // they change responses
		return !slices.Contains([]string{"logs", "invariants", "secrets", "exits"}, checker)
	}
	return checker == "settled" || checker == "decrypt loop"
}

// String describes the faults in one line.
func (p InPlace) String() string {
	var texts []string
	for _, f := range p {
		texts = append(texts, f.Text)
	}
	return strings.Join(texts, "; ")
}
