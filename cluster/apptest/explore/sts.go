package explore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// maxSTSCalls bounds the distinct STS calls recorded in one run, whose names the command chooses.
const maxSTSCalls = 200

// An stsCall is an STS request of the command. Only the outage of its Region affects it.
type stsCall struct {
	action string
	region string // empty for an unsigned request, which at AWS could go to any Region
}

func (c stsCall) use() Use { return Use{Operation: "STS " + c.action} }

// interceptSTS is the gateway's [rules.Interceptor] for STS.
func (s *server) interceptSTS(ctx context.Context, req *rules.Request, next func() rules.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	req.OnWait = s.unlockWhileWaiting
	r := s.active
	if r == nil || s.setup.mayCover(req.Account) {
		next()
		return
	}
	seen := stsCall{action: req.Action, region: req.Region}
	if len(r.stsCalls) < maxSTSCalls && !slices.Contains(r.stsCalls, seen) {
		r.stsCalls = append(r.stsCalls, seen)
	}

	// An outage at which the command may give up tests how it handles that at a KMS call, so it begins there.
	inOutage := r.fault.Kind.regional() && (s.options.mustSurvive(r.fault) || r.hits > 0)
	if !inOutage || seen.region == "" {
		next()
		return
	}
	call := Call{
		Operation:    seen.use().Operation,
		Region:       seen.region,
		forSTS:       true,
		invocationID: strings.Clone(req.InvocationID),
		sdk:          strings.Clone(req.SDK()),
		arrived:      time.Now(),
	}
	s.attachRule(r, req)
	s.serveInjected(context.WithoutCancel(ctx), r, req, call, next)
}

// stsUses returns the sorted STS calls that the command has sent to a Region.
func (l *outageLog) stsUses(region string) (uses []Use) {
	for _, c := range l.stsCalls {
		if c.region == region {
			uses = append(uses, c.use())
		}
	}
	slices.SortFunc(uses, func(a, b Use) int { return strings.Compare(a.Operation, b.Operation) })
	return slices.Compact(uses)
}

// atSTSOnly returns the further forms of outage for those of the Regions in which the command calls STS, but not KMS.
func (l *outageLog) atSTSOnly(regions []string) (list []candidate) {
	for _, region := range regions {
		callsKMS := slices.ContainsFunc(l.baseline, func(c Call) bool { return c.Region == region })
		if callsKMS || l.stsUses(region) == nil {
			continue
		}
		list = append(list,
			candidate{Fault: Fault{Kind: Outage, Region: region, Mode: rules.ModeRefuse}, call: -1},
			candidate{Fault: Fault{Kind: SilentRegion, Region: region}, call: -1})
	}
	return list
}
