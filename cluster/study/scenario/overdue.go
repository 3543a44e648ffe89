package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/caveat"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// On sim, no time passes between two steps, whereas real nodes replicate a write in milliseconds. An update is overdue
// if it is pending on sim although its link works, or worked at the time of the write.

// An update is one that a Region has yet to receive from another. Its ends have their Regions' state of the key.
type update struct{ from, to adminapi.KeyState }

// A regionLink is one direction between two Regions.
type regionLink struct{ from, to string }

// decides reports whether a write could have had another result after the update's arrival.
func (u update) decides(write caveat.Request) bool {
	if !write.Rejected {
		joinsRotation := write.Operation == "RotateKeyOnDemand" && u.from.Shared.Pending != ""
		atOldPrimary := write.Region == u.from.Region && u.from.Shared.Handoff != ""
		needsPrimary := strings.Contains(write.Operation, "Rotat")
		return !write.Failed && (joinsRotation || (atOldPrimary && needsPrimary))
	}

	if write.Code == kmsapi.DisabledException { // only this Region can change that
		return false
	}
	// UpdatePrimaryRegion also depends on the state of its target, and on the target's latest status report.
	if write.Operation == "UpdatePrimaryRegion" && write.Region == u.from.Shared.Primary {
		return true
	}
	if write.Region != u.from.Region && write.Region != u.to.Region {
		return false
	}
	if !u.to.Known {
		return write.Region == u.to.Region
	}
	movesPrimary := u.from.Shared.Primary != u.to.Shared.Primary
	return movesPrimary || isInTransition(u.from) || isInTransition(u.to)
}

func isInTransition(member adminapi.KeyState) bool {
	state := kmsapi.KeyState(member.Own.State)
	return state == kmsapi.KeyStateCreating || state == kmsapi.KeyStateUpdating
}

// dependsOnHandoff reports whether a request is about a key whose primary has moved on real nodes, but not on sim.
func (r *runner) dependsOnHandoff(ctx context.Context, requests []caveat.Request) bool {
	return slices.ContainsFunc(requests, func(request caveat.Request) bool {
		if request.Operation != "DescribeKey" || request.Failed || request.Rejected {
			return false
		}
		overdue := r.trackOverdueUpdates(ctx, multiRegionKeyID.FindString(request.Text))
		return slices.ContainsFunc(overdue, func(u update) bool {
			return u.from.Shared.Handoff != "" || u.from.Own.State == string(kmsapi.KeyStateUpdating)
		})
	})
}

// joinsDelayedRotation reports whether a request would join a rotation that waits for a slow link. A real
// RotateKeyOnDemand waits briefly for the replicas, so the earlier one may have finished. key is "" unless
// ra writes a multi-Region key.
func (r *runner) joinsDelayedRotation(ctx context.Context, ra *requestAction, key string) bool {
	backend, ok := r.backend.(simBackend)
	if !ok || key == "" || ra.operation != "RotateKeyOnDemand" {
		return false
	}
	isRotating := func(s adminapi.KeyState) bool { return s.Known && s.Shared.Pending != "" }
	hasDelay := slices.ContainsFunc(r.activeFaults(ctx), isDelay)
	return hasDelay && slices.ContainsFunc(backend.Members(ctx, key), isRotating)
}

// A handoff is a successful UpdatePrimaryRegion between two Regions that reached each other at the time.
type handoff struct {
	request caveat.Request
	line    int
	key     string
}

// noteHandoff remembers the step's request if it began a handoff that real Regions finish before the next step.
// overdue has the updates of its key after the request.
func (r *runner) noteHandoff(request caveat.Request, overdue []update) {
	if request.Operation != "UpdatePrimaryRegion" || request.Code != "" {
		return
	}
	for _, u := range overdue {
		isProposal := u.from.Region == request.Region && u.from.Shared.Handoff == u.to.Region
		canRespond := slices.Contains(r.caveats.deliverable[u.from.KeyID], regionLink{u.to.Region, u.from.Region})
		if isProposal && canRespond {
			r.caveats.handoffs = append(r.caveats.handoffs, handoff{request, r.line, u.from.KeyID})
		}
	}
}

// noteAbortedHandoffs forgets the handoffs that have ended. One that a later step has made sim abort becomes an
// uncertain write.
func (r *runner) noteAbortedHandoffs(ctx context.Context) {
	backend, ok := r.backend.(simBackend)
	if !ok {
		return
	}
	var unfinished []handoff
	for _, h := range r.caveats.handoffs {
		members := backend.Members(ctx, h.key)
		source := members[slices.Index(r.backend.Regions(), h.request.Region)]
		switch {
		case !source.Known:
		case source.Shared.Handoff != "":
			unfinished = append(unfinished, h)
		case source.Shared.Primary == source.Region:
			d := abortedHandoff
			d.cause = fmt.Sprintf(d.cause, h.request.Operation, h.line)
			r.caveats.writes = append(r.caveats.writes, uncertainWrite{h.request, d})
		}
	}
	r.caveats.handoffs = unfinished
}

// dependsOnTiming reports whether a condition is about replication that real nodes may have finished.
func (r *runner) dependsOnTiming(ctx context.Context, c condition) bool {
	isOverdue := func(name string) bool {
		key := multiRegionKeyID.FindString(fmt.Sprint(r.vars[name]))
		return len(r.trackOverdueUpdates(ctx, key)) > 0
	}
	return slices.ContainsFunc(operands(c), func(operand condition) bool {
		switch c := operand.(type) {
		case behindCondition:
			return isOverdue(c.key) || r.isSlowed(ctx)
		case caughtUpCondition:
			return isOverdue(c.key) || r.isSlowed(ctx)
		case convergedCondition:
			hasOverdue := slices.ContainsFunc(r.keys, func(k createdKey) bool { return isOverdue(k.name) })
			if *r.answer.Holds { // real Regions may have noticed the fault already
				return r.isSlowed(ctx) || r.hasFaultBetweenRegions(ctx)
			}
			return r.isSlowed(ctx) || hasOverdue || r.awaitsOnlyLinks(ctx)
		}
		return false
	})
}

// isSlowed reports whether a delay or a lag profile is active. The end of replication then depends on exact timing.
func (r *runner) isSlowed(ctx context.Context) bool {
	return slices.ContainsFunc(r.activeFaults(ctx), isDelay) || (r.lagSet && !r.lag.Instant())
}

func isDelay(r fault.Rule) bool { return r.Kind == fault.Delay }

// activeFaults returns the network faults of sim.
func (r *runner) activeFaults(ctx context.Context) []fault.Rule {
	backend, ok := r.backend.(simBackend)
	if !ok {
		return nil
	}
	status, _ := backend.Status(ctx) // cannot fail on sim
	return status.Faults
}

// hasFaultBetweenRegions reports whether a network fault is active on a link between two Regions.
func (r *runner) hasFaultBetweenRegions(ctx context.Context) bool {
	return slices.ContainsFunc(r.activeFaults(ctx), func(rule fault.Rule) bool {
		_, between := faultspec.LinkScopes(rule.A, rule.B)
		return between
	})
}

// awaitsOnlyLinks reports whether every Region has a leader and every update. Convergence then depends only on when
// the Regions probe their links.
func (r *runner) awaitsOnlyLinks(ctx context.Context) bool {
	for _, region := range r.backend.Regions() {
		if _, err := r.backend.PendingKeys(ctx, region); err != nil {
			return false
		}
		if slices.ContainsFunc(r.keys, func(k createdKey) bool { return len(r.pending(ctx, region, k.id)) > 0 }) {
			return false
		}
	}
	return true
}

// multiRegionKeyWrittenBy returns the ID of the multi-Region key that a request changes, or "". ra may be nil.
func (r *runner) multiRegionKeyWrittenBy(ra *requestAction) string {
	if ra == nil || !isWrite(ra.operation) {
		return ""
	}
	key, _ := json.Marshal(ra.resolveInput(r.vars)["KeyId"]) // the step itself reports an error
	return multiRegionKeyID.FindString(string(key))
}

// simBackend has the methods that show sim's state without a request.
type simBackend interface {
	memberSource
	Status(ctx context.Context) (view.Status, error)
}

// trackOverdueUpdates returns the overdue updates of a key, and remembers their links for its next call.
func (r *runner) trackOverdueUpdates(ctx context.Context, key string) (overdue []update) {
	backend, ok := r.backend.(simBackend)
	if !ok || key == "" {
		return nil
	}
	status, _ := backend.Status(ctx) // cannot fail on sim
	members := backend.Members(ctx, key)

	delivers := func(l regionLink) bool {
		return slices.Contains(r.caveats.deliverable[key], l) || r.linkWorks(status, l)
	}
	var links []regionLink
	for _, from := range members {
		for _, to := range members {
			out, back := regionLink{from.Region, to.Region}, regionLink{to.Region, from.Region}
			if !hasUpdateFor(from, to) || !delivers(out) {
				continue
			}
			overdue = append(overdue, update{from, to})
			links = append(links, out)
			if delivers(back) { // for the update that this one will cause
				links = append(links, back)
			}
		}
	}
	r.caveats.deliverable[key] = links
	return overdue
}

// linkWorks reports whether nothing delays replication over a link.
func (r *runner) linkWorks(status view.Status, l regionLink) bool {
	isEnd := func(region string) bool { return region == l.from || region == l.to }
	// Only leaders replicate, so the fault of another node does not matter.
	regionLedBy := func(place string) string {
		i := slices.IndexFunc(status.Regions, func(s view.RegionStatus) bool { return s.Leader == place })
		if i < 0 {
			return place
		}
		return status.Regions[i].Region
	}
	hasFault := slices.ContainsFunc(status.Faults, func(rule fault.Rule) bool {
		a, b := regionLedBy(rule.A), regionLedBy(rule.B)
		covers := l == regionLink{a, b} || (!rule.OneWay && l == regionLink{b, a})
		return covers && rule.Kind != fault.Duplicate
	})
	lacksLeader := slices.ContainsFunc(status.Regions, func(s view.RegionStatus) bool {
		return isEnd(s.Region) && s.Leader == ""
	})
	lags := r.lagSet && !r.lag.Instant()
	return !hasFault && !lacksLeader && !lags && !slices.ContainsFunc(status.SyncPaused, isEnd)
}
