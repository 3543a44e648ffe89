package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
)

// This file makes writes meet a key in transition. Some requests return while their work goes on between the Regions,
// for a few milliseconds or until a partition heals. A client that pauses, or waits for a stable state, misses that.

// beginsTransition reports whether an operation's work can outlast its response.
func beginsTransition(operation string) bool {
	switch operation {
	case "ReplicateKey", "UpdatePrimaryRegion", "RotateKeyOnDemand", "ScheduleKeyDeletion":
		return true
	}
	return false
}

// followUpWrites are the writes that meet a transition. Most change what the Regions share, as the transition does.
// Few make the key unusable, because that ends its other requests.
var followUpWrites = []move{
	{weight: 8, op: "EnableKeyRotation"},
	{weight: 2, op: "DisableKeyRotation"},
	{weight: 6, op: "RotateKeyOnDemand"},
	{weight: 2, op: "ReplicateKey"},
	{weight: 2, op: "UpdatePrimaryRegion"},
	{weight: 1, op: "DisableKey"},
	{weight: 1, op: "EnableKey"},
	{weight: 1, op: "ScheduleKeyDeletion"},
	{weight: 1, op: "CancelKeyDeletion"},
	{weight: 1, op: "UpdateKeyDescription"},
	{weight: 1, op: "TagResource"},
	{weight: 1, op: "CreateGrant"},
}

// followUpImports are added for a key with imported material.
var followUpImports = []move{
	{weight: 4, op: "ImportKeyMaterial", variant: requestgen.NewMaterial},
	{weight: 4, op: "ImportKeyMaterial", variant: requestgen.LatestMaterial},
	{weight: 2, op: "DeleteImportedKeyMaterial", variant: requestgen.LatestMaterial},
}

// repeatEvery is the mean number of follow-ups for each that repeats its request.
const repeatEvery = 3

// followUpTimeout exceeds the waits of ReplicateKey for the other Region. It is short, so that a Region that is down
// does not hold up the clients of the others.
const followUpTimeout = 3 * time.Second

// followUp interferes with the transition that the request begun has just begun, without a pause. It repeats that
// request, or sends a random write to each of the key's Regions. It starts with begun.Other, because that is the
// target of a replication or move, and there the transition ends first.
func (c *client) followUp(
	ctx context.Context, random *rand.Rand, key *requestgen.Key, begun requestgen.Step, regions []string,
) {
	generator := c.generator
	generator.Send = c.sendFollowUp
	if random.IntN(repeatEvery) == 0 {
		generator.Do(ctx, key, begun)
		return
	}

	writes := followUpWrites
	if key.Kind == requestgen.Imported {
		writes = slices.Concat(writes, followUpImports)
	}
	isEnd := func(region string) bool { return region == begun.Other || region == begun.Region }
	bystanders := slices.DeleteFunc(slices.Clone(regions), isEnd)
	for _, region := range append([]string{begun.Other, begun.Region}, bystanders...) {
		write := sampleMove(random, writes)
		seed := random.Uint64()
		step := requestgen.Step{
			Operation: write.op,
			Variant:   write.variant,
			Region:    region,
			Other:     begun.Other,
			Text:      fmt.Sprintf("follow up %x", seed),
			Seed:      seed,
		}
		if region == begun.Other {
			step.Other = begun.Region
		}
		generator.Do(ctx, key, step)
	}
}

// sendFollowUp sends a request at once, unless ctx is done. It lets the request complete.
func (c *client) sendFollowUp(ctx context.Context, request requestgen.Request) requestgen.Response {
	if ctx.Err() != nil {
		return requestgen.Response{}
	}
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), followUpTimeout, errShortTimeout)
	defer cancel()
	return c.send(ctx, request)
}
