package keyengine

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// ReplicateKey is the command that starts creating a replica of a primary key in another Region.
// Caller is the client's encoded identity, which lets that Region authorize the client too. If
// Caller is empty, the destination authorizes by the client's ARN alone.
type ReplicateKey struct {
	Request *kmsapi.ReplicateKeyRequest
	Caller  []byte
}

// decide adds the replica to the key record, the state that a primary replicates to other Regions,
// together with the replica's initial policy, tags and description. The destination Region creates the
// replica later, when that record reaches it.
func (c ReplicateKey) decide(d *draft) (any, error) {
	in := c.Request
	region := val(in.ReplicaRegion)
	t, err := d.multiRegionKey("ReplicateKey", in.KeyId, region)
	if err != nil {
		return nil, err
	}
	if !isPrimary(d.place, t.local) {
		return nil, t.rejectionError(&family.Rejection{Cause: family.NotPrimary})
	}
	if err := d.checkReplicaRegion(region); err != nil {
		return nil, err
	}

	key, _, err := d.newKey(val(in.Policy), val(in.Description), in.Tags)
	if err != nil {
		return nil, err
	}
	init := c.replicaInit(d, key)
	// The record carries the initial settings of all replicas still being created, so limit their
	// total size.
	if pendingInit(&t.local.Record)+initBytes(init) > maxPendingInit {
		return nil, apiError(kmsapi.LimitExceededException,
			"%s is being replicated to other Regions with large policies. "+
				"Try again when those replicas are no longer Creating.", t.arn)
	}

	// With this value, the destination can tell whether it may have created the replica before and lost it.
	destinationLife := d.Peer(region)
	replicate := family.Replicate{To: region, Init: init, Life: destinationLife}
	if err := d.runFamily(t, replicate); err != nil {
		return nil, err
	}

	updated, _ := d.Family(t.ref) // the key's state, which now lists the replica
	out := &kmsapi.ReplicateKeyResponse{
		ReplicaKeyMetadata: d.replicaMetadata(t.ref, region, key, &updated.Record),
		ReplicaPolicy:      new(key.Policy),
	}
	t.describeImports(out.ReplicaKeyMetadata) // for imported material, AWS shows the primary's expiration
	if len(key.Tags) > 0 {
		out.ReplicaTags = apiTags(key.Tags)
	}
	return out, nil
}

// replicaInit returns what the destination Region needs to authorize the client and to create a
// replica with the properties in key.
func (c ReplicateKey) replicaInit(d *draft, key Key) family.Init {
	return family.Init{
		Policy:       val(c.Request.Policy), // empty selects the default policy
		Description:  key.Description,
		Tags:         key.Tags,
		By:           d.facts.Caller.ARN,
		BypassSafety: val(c.Request.BypassPolicyLockoutSafetyCheck),
		Caller:       c.Caller,
		CreatedAt:    key.CreatedAt,
	}
}

// maxPendingInit limits the total bytes of the policies, tags and descriptions of replicas that are
// still being created. These travel in the replicated key record, which must fit in one message.
// The limit allows eight maximum-size policies.
const maxPendingInit = 8*policy.MaxBytes + 16<<10

// pendingInit returns the total size of the initial policies, tags and descriptions that the key
// record carries for new replicas that have not yet reported to the primary.
func pendingInit(r *family.Record) (bytes int) {
	for _, m := range r.Members {
		if m.Init != nil {
			bytes += initBytes(*m.Init)
		}
	}
	return bytes
}

func initBytes(i family.Init) int {
	bytes := len(i.Policy) + len(i.Description) + len(i.By) + len(i.Caller)
	for _, tag := range i.Tags {
		bytes += len(tag.Key) + len(tag.Value)
	}
	return bytes
}

// replicaMetadata builds the metadata of a replica in the Creating state, for the ReplicateKey
// response.
func (v *View) replicaMetadata(ref Ref, region string, key Key, r *family.Record) *kmsapi.KeyMetadata {
	m := sharedMetadata(v.place, region, ref, r)
	m.CreationDate = timestamp(key.CreatedAt)
	m.Description = new(key.Description)
	m.Enabled = new(false)
	m.CurrentKeyMaterialId = nil // the replica has no key material yet
	m.KeyState = new(kmsapi.KeyStateCreating)
	return m
}

// checkReplicaRegion rejects a ReplicaRegion that is the primary's own, in another partition, or
// not in the cluster.
func (d *draft) checkReplicaRegion(region string) error {
	const unknown = "Region %[1]s is not a valid Region or multi-Region keys are not supported in Region %[1]s."
	switch {
	case region == d.place.Region:
		return validationError("%s cannot have a replica because it contains the primary.", region)
	case !arn.ValidRegion(region):
		return validationError(unknown, region)
	case arn.PartitionOf(region) != d.place.Partition:
		return validationError("The replica key Region must be in the same AWS partition as the primary key Region.")
	case len(d.facts.Regions) == 0 || slices.Contains(d.facts.Regions, region):
		return nil
	case awsregion.Exists(region): // AWS would accept it, so its message alone would mislead
		regions := strings.Join(d.facts.Regions, ", ")
		return validationError(unknown+" This cluster has %[2]s.", region, regions)
	}
	return validationError(unknown, region)
}

// multiRegionKey resolves a key, authorizes op and checks the key state, as View.resolveAndCheck does. It also
// requires a multi-Region key. other is the Region that the request names, used in error messages.
func (d *draft) multiRegionKey(op string, id *string, other string) (*target, error) {
	t, err := d.resolveAndCheck(d.facts, op, id)
	if err != nil {
		return nil, err
	}
	t.errorDetail = other
	if !t.local.Record.Multi {
		return nil, t.rejectionError(&family.Rejection{Cause: family.NotMultiRegion})
	}
	return t, nil
}

// UpdatePrimaryRegion is the command that starts moving the primary role to a replica. The handoff
// completes asynchronously, after the response. Caller is as in [ReplicateKey].
type UpdatePrimaryRegion struct {
	Request *kmsapi.UpdatePrimaryRegionRequest
	Caller  []byte
	// Prechecked means that the target Region has just responded that it would accept the role, which
	// overrides its last status report. DescribeKey then reports the new roles at once, as AWS does.
	// Otherwise the move may well time out, so it reports them only when they take effect.
	Prechecked bool
}

func (c UpdatePrimaryRegion) decide(d *draft) (any, error) {
	region := val(c.Request.PrimaryRegion)
	t, err := d.multiRegionKey("UpdatePrimaryRegion", c.Request.KeyId, region)
	if err != nil {
		return nil, err
	}
	if !arn.ValidRegion(region) {
		return nil, validationError("PrimaryRegion %s is not a valid Region name.", region)
	}
	move := family.UpdatePrimary{To: region, Agreed: c.Prechecked}
	if len(c.Caller) > 0 {
		move.By, move.Caller = d.facts.Caller.ARN, c.Caller
	}
	return nil, d.runFamily(t, move)
}
