package explore

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
)

// maxSTSCalls bounds the distinct STS calls recorded in one run, whose names the command chooses.
const maxSTSCalls = 200

// An stsCall is an STS request of the command. Faults apply only to KMS, so STS responds even in a lost Region, and
// a pass must admit that.
type stsCall struct {
	operation string
	region    string // empty for an unsigned request, which at AWS could go to any Region
}

// observeSTS records an STS request, unless it comes from set-up code.
func (s *server) observeSTS(req rules.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.active
	if r == nil || s.setup.covers(req.Account) {
		return
	}
	call := stsCall{operation: req.Operation, region: req.Region}
	if len(r.stsCalls) < maxSTSCalls && !slices.Contains(r.stsCalls, call) {
		r.stsCalls = append(r.stsCalls, call)
	}
}

// stsOperations returns the sorted operations of the calls that may depend on a Region.
func stsOperations(calls []stsCall, region string) (operations []string) {
	for _, c := range calls {
		if c.region == region || c.region == "" {
			operations = append(operations, c.operation)
		}
	}
	slices.Sort(operations)
	return slices.Compact(operations)
}
