package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// keyStateSource is a backend that exposes each Region's internal key state, which the KMS API does
// not reveal.
type keyStateSource interface {
	// KeyStates returns the state of every multi-Region key in each reachable Region.
	KeyStates(ctx context.Context) ([]adminapi.KeyState, error)
	// Authorize has a Region authorize a request without running it.
	Authorize(ctx context.Context, region string, q adminapi.Question) (adminapi.ExplainResponse, error)
}

// keyStates returns each reachable Region's internal state for the key in the named variable.
func (r *runner) keyStates(ctx context.Context, name string) ([]adminapi.KeyState, error) {
	k, ok := r.backend.(keyStateSource)
	if !ok {
		return nil, fmt.Errorf("the %s backend does not expose per-Region key state", r.backend.Name())
	}
	states, err := k.KeyStates(ctx)
	return slices.DeleteFunc(states, func(s adminapi.KeyState) bool { return s.KeyID != r.vars[name] }), err
}

// lossCondition tests which parts of a key would be lost if a Region were destroyed now.
type lossCondition struct {
	region, key string
	kinds       []string // expected kinds of loss, sorted; empty if nothing would be lost
}

// lossKinds returns the keywords accepted after "losing REGION costs".
func lossKinds() []string {
	return []string{"nothing", view.LostKey, view.LostMaterial, view.LostVersions, view.LostHandoff}
}

// parseLoss parses "losing REGION costs WHAT... of $key".
func (p *parser) parseLoss(words []string) (condition, error) {
	if len(words) < 6 || words[2] != "costs" || words[len(words)-2] != "of" {
		return nil, fmt.Errorf("usage: losing REGION costs %s of $key", strings.Join(lossKinds(), "|"))
	}
	c := lossCondition{region: words[1], key: words[len(words)-1], kinds: words[3 : len(words)-2]}
	for _, w := range c.kinds {
		if !slices.Contains(lossKinds(), w) {
			return nil, language.Unknown("loss", w, lossKinds())
		}
	}
	if slices.Equal(c.kinds, []string{"nothing"}) {
		c.kinds = nil
	}
	c.kinds = slices.Sorted(slices.Values(c.kinds))
	return c, errors.Join(p.checkRegion(c.region), p.checkVariable(c.key))
}

func (c lossCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	states, err := r.keyStates(ctx, c.key)
	if err != nil {
		return false, "", err
	}
	if !slices.ContainsFunc(states, func(s adminapi.KeyState) bool { return s.Region == c.region }) {
		return false, fmt.Sprintf("%s reported no state for key %s", c.region, c.key), nil
	}
	loss := view.LossesOf([]string{c.region}, r.backend.Regions(), nil, states, nil)[0]
	var kinds, details []string
	for _, l := range loss.Lost {
		kinds, details = append(kinds, l.What), append(details, l.What+": "+l.Description)
	}
	kinds = slices.Compact(slices.Sorted(slices.Values(kinds)))
	got := fmt.Sprintf("the loss of %s would destroy no data of key %s", c.region, c.key)
	if len(details) > 0 {
		got = strings.Join(details, "; ")
	}
	if len(loss.Reimport) > 0 {
		got += fmt.Sprintf("; key material that only %s has must be imported again", c.region)
	}
	return slices.Equal(kinds, c.kinds), got, nil
}

// behindCondition holds if the receiving Region (to) still lacks some of the sending Region's
// (from) updates to a key.
type behindCondition struct{ to, from, key string }

// parseBehind parses "REGION is behind REGION in $key".
func (p *parser) parseBehind(words []string) (condition, error) {
	c := behindCondition{words[0], words[3], words[5]}
	return c, errors.Join(p.checkRegion(c.to), p.checkRegion(c.from), p.checkVariable(c.key))
}

func (c behindCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	states, err := r.keyStates(ctx, c.key)
	if err != nil {
		return false, "", err
	}
	for _, l := range view.KeyLagsOf(states) {
		if l.From == c.from && l.To == c.to {
			got := fmt.Sprintf("%s has key record version %q of %s, while %s has %q",
				c.to, l.Received, c.key, c.from, l.Newest)
			return l.Behind(), got, nil
		}
	}
	return false, fmt.Sprintf("%s does not replicate to %s for key %s", c.from, c.to, c.key), nil
}

// caughtUpCondition holds if the receiving Region (to) has applied all updates to a key that the
// sending Region (from) has for it. Unlike convergence, it does not need any message in the other
// direction.
type caughtUpCondition struct{ to, from, key string }

// parseCaughtUp parses "REGION has caught up with REGION in $key".
func (p *parser) parseCaughtUp(words []string) (condition, error) {
	c := caughtUpCondition{words[0], words[5], words[7]}
	return c, errors.Join(p.checkRegion(c.to), p.checkRegion(c.from), p.checkVariable(c.key))
}

func (c caughtUpCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	states, err := r.keyStates(ctx, c.key)
	if err != nil {
		return false, "", err
	}
	var both []adminapi.KeyState
	for _, region := range []string{c.from, c.to} {
		i := slices.IndexFunc(states, func(s adminapi.KeyState) bool { return s.Region == region })
		if i < 0 {
			return false, fmt.Sprintf("%s reported no state for key %s", region, c.key), nil
		}
		both = append(both, states[i])
	}
	from, to := both[0], both[1]
	lacks := unreceived(from, to)
	// A former primary owes a replica nothing, but anti-entropy passes its newer key record on.
	followsSender := to.Shared.Primary == from.Region && to.Own.State != family.Deleted.String()
	if followsSender && timeline.Older(to.Shared.Version, from.Shared.Version) {
		lacks = "key record " + from.Shared.Version
	}
	if lacks != "" {
		return false, fmt.Sprintf("%s has not received %s of %s from %s", c.to, lacks, c.key, c.from), nil
	}
	return true, fmt.Sprintf("%s has all updates of %s from %s", c.to, c.key, c.from), nil
}

// unreceived describes a pending update from one Region's key state that the other Region has not
// applied, or returns "" if there is none.
func unreceived(from, to adminapi.KeyState) string {
	sendsRecord := slices.Contains(from.Own.Obligations, adminapi.PendingMessage{To: to.Region, Kind: "record"})
	if sendsRecord && timeline.Older(to.Shared.Version, from.Shared.Version) {
		return "key record " + from.Shared.Version
	}
	sendsMaterial := sendsRecord && from.Shared.Primary == from.Region &&
		from.Shared.Origin == family.OriginAWS && to.Own.State != family.Deleted.String()
	isMissing := func(id string) bool { return !slices.Contains(to.Own.Held, id) }
	if sendsMaterial && (!to.Own.Complete || slices.ContainsFunc(from.Own.Held, isMissing)) {
		return "the key material"
	}
	knowsStatus := slices.ContainsFunc(to.Own.ReplicaStatuses, func(s adminapi.ReplicaStatus) bool {
		return s.From == from.Region && s.StatusVersion >= from.Own.StatusVersion
	})
	if from.Shared.Primary == to.Region && to.Shared.Primary == to.Region && !knowsStatus {
		return "the latest status"
	}
	return ""
}
