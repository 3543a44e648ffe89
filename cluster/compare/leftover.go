package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Waiting periods of ScheduleKeyDeletion.
const (
	minWindowDays     = 7
	defaultWindowDays = 30
)

// resourceKind orders removal. Replicas precede primaries, whose waiting period starts only when
// their replicas are gone.
type resourceKind int

const (
	aliasResource resourceKind = iota
	replicaResource
	keyResource
)

// resource is a key or an alias that must be removed.
type resource struct {
	kind      resourceKind
	region    string
	name      string // key ID or alias name
	createdAt time.Time
	// deletionCanceled is set after CancelKeyDeletion, when a response that shows the key pending
	// deletion may be stale.
	deletionCanceled bool
}

func (res *resource) String() string {
	if res.kind == aliasResource {
		return res.name + " in " + res.region
	}
	return "key " + res.name + " in " + res.region
}

// inventory tracks the keys and aliases that a comparison run created or may have created, for
// cleanup.
type inventory struct {
	resources []*resource
	lostKeys  map[string]int // by Region, CreateKey requests whose outcome is unknown
}

// find returns a tracked resource, or nil.
func (inv *inventory) find(region, name string) *resource {
	for _, res := range inv.resources {
		if res.region == region && res.name == name {
			return res
		}
	}
	return nil
}

// add tracks a resource and reports whether it is new.
func (inv *inventory) add(kind resourceKind, region, name string) bool {
	if inv.find(region, name) != nil {
		return false
	}
	inv.resources = append(inv.resources, &resource{kind: kind, region: region, name: name, createdAt: time.Now()})
	return true
}

// resourceName reduces an ARN to a key ID or an alias name. Other identifiers are unchanged.
func resourceName(identifier string) string {
	if parts := strings.SplitN(identifier, ":", 6); len(parts) == 6 && parts[0] == "arn" {
		return strings.TrimPrefix(parts[5], "key/")
	}
	return identifier
}

// record updates the inventory of keys and aliases to clean up, after a request that succeeded or, if
// outcomeInDoubt is set, may have. In doubt, it assumes that a resource still needs to be removed.
func (r *runner) record(region, operation string, input map[string]any, output any, outcomeInDoubt bool) {
	inv := &r.created
	keyID, alias := resourceName(endpoint.Text(input, "KeyId")), endpoint.Text(input, "AliasName")
	switch operation {
	case "CreateKey":
		if id := endpoint.Text(output, "KeyMetadata.KeyId"); id != "" {
			r.keyARNs[id] = endpoint.Text(output, "KeyMetadata.Arn")
			inv.add(keyResource, region, id)
			return
		}
		// The key may exist, but its ID is unknown. Cleanup searches for it by its description.
		if inv.lostKeys == nil {
			inv.lostKeys = map[string]int{}
		}
		inv.lostKeys[region]++
	case "ReplicateKey":
		if id := endpoint.Text(output, "ReplicaKeyMetadata.KeyId"); id != "" {
			keyID = id
		}
		inv.add(replicaResource, endpoint.Text(input, "ReplicaRegion"), keyID)
	case "CreateAlias":
		// If the response was lost, the alias may belong to someone else, so track it only if it
		// starts with this run's name.
		if !outcomeInDoubt || strings.HasPrefix(alias, "alias/"+r.runName) {
			inv.add(aliasResource, region, alias)
		}
	case "DeleteAlias":
		if !outcomeInDoubt {
			deleted := inv.find(region, alias)
			inv.resources = slices.DeleteFunc(inv.resources, func(res *resource) bool { return res == deleted })
		}
	case "CancelKeyDeletion":
		if res := inv.find(region, keyID); res != nil {
			res.deletionCanceled = true // cleanup must not trust a stale read that shows it pending deletion
		}
	case "ScheduleKeyDeletion":
		if res := inv.find(region, keyID); res != nil && !outcomeInDoubt {
			res.deletionCanceled = false
		}
	}
}

// finish removes the keys and aliases that the run created, even if ctx is canceled. That includes lost keys,
// whose CreateKey request got no response. It reports and returns whatever may remain.
func (r *runner) finish(ctx context.Context) (left []string) {
	inv := &r.created
	if ctx.Err() != nil && len(inv.resources)+len(inv.lostKeys) > 0 {
		// A second signal kills the process, so print the cleanup command first.
		r.Notify("interrupted; removing this run's keys. If that is cut short, run `%s`",
			cleanCommand(r.URL, r.Options))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout+r.Timeout)
	defer cancel()

	// Remove the known resources first, because searching for lost keys can take long in a large account.
	_, left = r.removeAll(ctx, inv.resources)
	countBeforeSearch := len(inv.resources)
	for _, region := range slices.Sorted(maps.Keys(inv.lostKeys)) {
		notFound := r.findLostKeys(ctx, region) // appends the keys that it finds to inv.resources
		if notFound > 0 {
			left = append(left, fmt.Sprintf("up to %s in %s with the description %s: "+
				"the outcome of CreateKey is unknown", view.Count(notFound, "key"), region, r.runName))
		}
	}
	foundKeys := inv.resources[countBeforeSearch:]
	_, more := r.removeAll(ctx, foundKeys)
	left = append(left, more...)
	if len(left) > 0 {
		r.Notify("%v", r.leftoverError(left))
	}
	return left
}

// findLostKeys searches a Region for this run's keys whose CreateKey response was lost, and adds
// them to the inventory. It returns the number of such requests that remain unaccounted for.
func (r *runner) findLostKeys(ctx context.Context, region string) (missing int) {
	missing = r.created.lostKeys[region]
	// A failed search leaves requests unaccounted for, which the caller reports.
	_ = r.reader().List(ctx, region, "ListKeys", map[string]any{}, "Keys", func(item any) error {
		id := endpoint.Text(item, "KeyId")
		if missing == 0 || r.created.find(region, id) != nil {
			return nil
		}
		a, err := r.reader().Call(ctx, region, "DescribeKey", map[string]any{"KeyId": id})
		if strings.HasPrefix(endpoint.Text(a.Output, "KeyMetadata.Description"), r.runName) {
			r.created.add(keyResource, region, id)
			missing--
		}
		return err
	})
	return missing
}

// leftoverError lists what may remain, and the command that removes it.
func (r *runner) leftoverError(left []string) error {
	return fmt.Errorf("cleanup is incomplete, and AWS bills keys until their deletion is scheduled:\n  %s\n"+
		"to retry, run `%s`", strings.Join(left, "\n  "), cleanCommand(r.URL, r.Options))
}

// removeAll removes resources. It returns the number of keys whose deletion it scheduled, and a
// description of each resource that remains.
//
// It retries in rounds, so that one stuck resource does not delay the others, and gives up when it
// has made no progress for Options.Timeout.
func (r *runner) removeAll(ctx context.Context, resources []*resource) (scheduled int, left []string) {
	pending := slices.Clone(resources)
	// Aliases come first, then replicas, then the other keys: a primary's waiting period starts only when its
	// replicas are gone.
	slices.SortStableFunc(pending, func(a, b *resource) int { return int(a.kind - b.kind) })
	lastProgress := time.Now()
	for pause := minBackoff; len(pending) > 0; pause = min(2*pause, maxBackoff) {
		var again []*resource
		var reasons []string
		for _, res := range pending {
			changed, err := r.remove(ctx, res)
			switch {
			case err == nil:
				lastProgress = time.Now()
				if changed && res.kind != aliasResource {
					scheduled++
				}
			case errors.As(err, new(permanentError)):
				left = append(left, fmt.Sprintf("%s: %v", res, err))
			default:
				again = append(again, res)
				reasons = append(reasons, fmt.Sprintf("%s: %v", res, err))
			}
		}
		pending = again
		if len(pending) == 0 {
			break
		}
		if time.Since(lastProgress) > r.Timeout {
			return scheduled, append(left, reasons...)
		}
		if err := wake.Sleep(ctx, pause); err != nil {
			return scheduled, append(left, reasons...)
		}
	}
	return scheduled, left
}

// permanentError is a failure that a retry would repeat.
type permanentError struct{ error }

// remove makes one attempt to delete an alias or schedule the deletion of a key. It returns false and no
// error if the key was pending deletion already. Any error but a permanentError is worth a retry.
//
// NotFoundException is not proof that the resource is gone: AWS also returns it for a new key or alias
// that is not visible yet.
func (r *runner) remove(ctx context.Context, res *resource) (changed bool, err error) {
	operation, input := "ScheduleKeyDeletion", map[string]any{"KeyId": res.name, "PendingWindowInDays": minWindowDays}
	if res.kind == aliasResource {
		operation, input = "DeleteAlias", map[string]any{"AliasName": res.name}
	}
	resp, err := r.Call(ctx, res.region, operation, input)
	if err != nil {
		return false, err
	}
	if resp.Code == "" {
		return true, nil
	}
	err = fmt.Errorf("%s: %s", operation, resp)
	if resp.Code == kmsapi.ThrottlingException || resp.Code == kmsapi.NotFoundException {
		return false, err
	}
	if res.kind != aliasResource && !res.deletionCanceled {
		// Error messages differ between endpoints, so use DescribeKey to detect a key that is
		// already pending deletion. After CancelKeyDeletion, that state could be a stale read.
		d, describeErr := r.Call(ctx, res.region, "DescribeKey", map[string]any{"KeyId": res.name})
		if describeErr == nil && pendingDeletion(d.Output) {
			return false, nil
		}
	}
	if resp.Code == kmsapi.KMSInvalidStateException || outcomeUnknown(resp, nil) {
		return false, err
	}
	return false, permanentError{err}
}

// pendingDeletion reports whether a DescribeKey response shows PendingDeletion or
// PendingReplicaDeletion.
func pendingDeletion(output any) bool {
	return strings.HasSuffix(endpoint.Text(output, "KeyMetadata.KeyState"), "Deletion")
}
