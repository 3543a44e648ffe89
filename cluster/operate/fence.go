package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// fenceTimeout limits how long one Region may take to mark a peer Region as permanently lost
// (fenced) in all its keys. A leader that stays ready may take longer.
const fenceTimeout = 5 * time.Minute

// ErrNotLost means that declaring a Region lost (fencing), or forcing the promotion of a replica,
// was rejected because the supposedly lost Region still responds, or is needed for a recovery.
var ErrNotLost = errors.New("that Region is not lost")

// Fencing is the result of FenceLost. Silent lists the Regions that did not acknowledge.
type Fencing struct {
	Lost string `json:"lost"`
	region.Fencing
	Silent []string `json:"silent,omitempty"`
}

// FenceOptions overrides the safety checks of FenceLost.
type FenceOptions struct {
	Force          bool // fence the Region even if one of its nodes responds
	AcceptDataLoss bool // fence it even if another Region's recovery waits for it
}

// FenceLost tells all other Regions that the Region named by lost is permanently gone. They fence its
// replicas: rotations and deletions no longer wait for them.
//
// It fails with ErrNotLost if a node of that Region responds, or if a recovery waits for it, unless o allows that. If
// some Regions are unreachable, it lists them in the result and returns ErrUnknown. It is safe to retry.
//
// The result also lists the keys whose replica in that Region was fenced (Keys), and the replicas whose
// primary was there (Headless).
func (c *Cluster) FenceLost(ctx context.Context, lost string, o FenceOptions) (f Fencing, err error) {
	f = Fencing{Lost: lost, Fencing: region.Fencing{Keys: []region.KeyOverride{}, Orphans: []string{}}}
	r, lookupErr := c.Client().Region(lost) // keys may refer to a Region that was not restored with this cluster
	if lookupErr == nil {
		if err := c.requireUnreachable(ctx, r, o.Force); err != nil {
			return f, err
		}
	}
	end := c.faultHistory().During(faultlog.Action(faultlog.Fence, lost, lost+" is declared lost"))
	defer func() { end(err) }()

	isLost := func(r layout.Region) bool { return r.Name == lost }
	survivors := slices.DeleteFunc(slices.Clone(c.snapshot().Regions), isLost)
	// Only a recovered Region can reject the fence, and should do so before the others have changed any key.
	slices.SortStableFunc(survivors, func(a, b layout.Region) int { return cmp.Compare(b.Life, a.Life) })
	req := adminapi.Fence{Lost: lost, AcceptDataLoss: o.AcceptDataLoss}
	if err := c.fenceIn(ctx, survivors, req, &f); err != nil {
		return f, err
	}
	responds := o.Force && lookupErr == nil && len(c.Client().Statuses(ctx, r)) > 0 // its replicas then rejoin at once
	if len(survivors) > 1 && converge.MayRecover(survivors) && !responds {
		if err := c.fenceRecoveredKeys(ctx, survivors, req, &f); err != nil {
			return f, err
		}
	}

	if err := c.setFenced(lost, true); err != nil { // a silent Region may be lost too, and must not block the clock
		return f, err
	}
	if len(f.Silent) > 0 {
		return f, fmt.Errorf("%w: try again when %s can be reached, unless lost too",
			ErrUnknown, strings.Join(f.Silent, " and "))
	}
	_, omitted := c.snapshot().Omitted[lost]
	if lookupErr != nil && !omitted && len(f.Keys)+len(f.Orphans) == 0 { // nothing knows that Region
		return f, lookupErr
	}
	return f, nil
}

// fenceRecoveredKeys repeats the fence until it affects no further key. A recovering Region learns of keys, replicas
// and primaries from its peers, and the first fence cannot cover those that arrive after it.
func (c *Cluster) fenceRecoveredKeys(
	ctx context.Context, survivors []layout.Region, req adminapi.Fence, f *Fencing,
) error {
	for len(f.Silent) == 0 {
		waitErr := converge.AwaitRecovery(ctx, survivors, c.Client().Leader)
		known := len(f.Keys)
		if err := c.fenceIn(ctx, survivors, req, f); err != nil {
			return err
		}
		if len(f.Keys) > known {
			continue
		}
		if waitErr != nil {
			c.Note("warning: the other Regions have not caught up with each other. " +
				"If one of them has yet to get back keys that it lost, repeat this command afterwards")
		}
		break
	}
	return nil
}

// fenceIn declares f.Lost lost in each Region. It merges the affected keys into f.Keys, and replaces f.Orphans
// and f.Unpromotable. It stops with ErrNotLost at a Region whose recovery rules out req.
func (c *Cluster) fenceIn(ctx context.Context, regions []layout.Region, req adminapi.Fence, f *Fencing) error {
	indexOf := map[string]int{} // in f.Keys, by ARN
	for i, k := range f.Keys {
		indexOf[k.Key] = i
	}

	f.Orphans = []string{}
	f.Unpromotable = map[string]string{}
	for _, r := range regions {
		resp, err := c.fenceAt(ctx, &r, req)
		if resp.Err != nil && resp.Err.Code == kmsapi.ConflictException {
			return fmt.Errorf("%s, so %w yet: start or reconnect it, or discard those changes with --accept-data-loss",
				resp.Err.Message, ErrNotLost)
		}
		if err != nil {
			c.Note("%s did not fence the lost Region: %v", r.Name, err)
			f.Silent = append(f.Silent, r.Name)
		}
		f.Orphans = append(f.Orphans, resp.Orphans...)
		maps.Copy(f.Unpromotable, resp.Unpromotable)
		for _, k := range resp.Keys {
			if i, listed := indexOf[k.Key]; listed {
				f.Keys[i].After = k.After
			} else {
				f.Keys = append(f.Keys, k)
			}
		}
	}
	return nil
}

func (c *Cluster) fenceAt(ctx context.Context, r *layout.Region, req adminapi.Fence) (adminapi.Fenced, error) {
	leader, err := c.Client().Leader(ctx, r)
	if err != nil {
		return adminapi.Fenced{}, err
	}
	ctx, cancel := leader.WhileReady(ctx, fenceTimeout)
	defer cancel()
	resp, err := leader.FenceLost(ctx, req)
	if err == nil && resp.Err != nil {
		err = resp.Err
	}
	return resp, err
}

// requireUnreachable returns ErrNotLost if any node of r responds, unless force is set.
func (c *Cluster) requireUnreachable(ctx context.Context, r *layout.Region, force bool) error {
	if force {
		return nil
	}
	for name := range c.Client().Statuses(ctx, r) {
		return fmt.Errorf("node %s of %s responds: %w; use --force to proceed anyway", name, r.Name, ErrNotLost)
	}
	return nil
}

// ForcePromote makes the replica of a multi-Region key in region the primary, without the old
// primary's consent. Unless force is set, it fails with ErrNotLost if a node in the old primary's
// Region responds. It warns through Note of replicas that do not respond, or that cannot rejoin by themselves.
func (c *Cluster) ForcePromote(
	ctx context.Context, key client.KeyName, region string, force bool,
) (result region.KeyOverride, err error) {
	if !arn.IsMultiRegion(key.ID) {
		return result, fmt.Errorf("%w: %s is not a multi-Region key (mrk-...)", ErrUsage, key.ID)
	}
	replicaRegion, err := c.Client().Region(region)
	if err != nil {
		return result, err
	}
	var now adminapi.KeyQuery // the zero value selects the key's current state
	states, unreachable, err := c.Client().KeyStates(ctx, []string{region}, key, now)
	switch {
	case err != nil:
		return result, err
	case len(unreachable) > 0:
		return result, fmt.Errorf("%w: no node of %s responds", ErrUnknown, region)
	case !states[0].Known:
		return result, fmt.Errorf("%s has no key %s", region, key.ID)
	}
	if oldPrimary, ok := c.snapshot().Region(states[0].Shared.Primary); ok && oldPrimary.Name != region {
		if err := c.requireUnreachable(ctx, oldPrimary, force); err != nil {
			return result, fmt.Errorf("%w (UpdatePrimaryRegion moves the primary without data loss)", err)
		}
	}
	survey, err := c.surveyPromotion(ctx, states[0])
	if err != nil {
		return result, err
	}
	leader, err := c.Client().Leader(ctx, replicaRegion)
	if err != nil {
		return result, err
	}
	action := faultlog.Action(faultlog.ForcePromote, region, "force-promote of "+key.ID+" in "+region)
	action.Key = key.ID
	action.Account = states[0].Shared.Account
	end := c.faultHistory().During(action) // records that the action begins; end records its outcome
	defer func() { end(err) }()
	resp, err := leader.ForcePromote(ctx, action.Account, key.ID)
	switch {
	case err != nil:
		return result, fmt.Errorf("%w: cannot tell whether %s became the primary: %w", ErrUnknown, region, err)
	case resp.Err != nil:
		return result, resp.Err
	}
	for _, warning := range survey.warnings() {
		c.Note("warning: %s", warning)
	}
	return resp.KeyOverride, nil
}
