package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file has the clients that test what the Regions of a multi-Region key must not share: its state, description,
// tags, policy, grants and aliases. A defect can copy one of those to another Region, lose it in a move of the primary,
// or keep it for the next replica. Each takes several requests in order, which random clients seldom send.
//
// A customizer therefore gives its key different properties in every Region, and reads all of them after each change.
// It judges nothing itself; the checkers do.

const (
	// maxMembers limits the Regions of a customizer's key. The third takes no part in a move.
	maxMembers = 3
	// maxPolls limits the reads of a key that has not reached a state. A customizer then starts over with a new key.
	maxPolls = 60
	// pollPaces is the pause between two such reads, in multiples of the run's pace.
	pollPaces = 8
	// customizerSlowdown is like slowdown, for a client that sends many requests for each key.
	customizerSlowdown = 2 * time.Second
)

// A customizer takes one key at a time through its life cycle.
type customizer struct {
	*client
	name      string
	slot      *slot
	pollPause time.Duration
	deletes   bool // it also deletes and re-creates the replicas, for which it must wait until the clock advances

	key      *requestgen.Key
	members  []string // the key's Regions, starting with the one that creates it
	requests int      // makes the values unique
}

// startCustomizers starts a customizer that deletes replicas for each Region, and one that does not. That one is never
// idle for long, so it meets the faults.
func (r *run) startCustomizers(ctx context.Context, wg *sync.WaitGroup) {
	regions := r.report.Shape.Regions
	if len(regions) == 1 {
		return
	}
	for i := range len(regions) + 1 {
		name := fmt.Sprintf("customizer %d", i+1)
		c := &customizer{
			client:    r.newPacedClient(ctx, name),
			name:      name,
			slot:      &slot{class: Churn, account: accountOf(Churn, i%churnKeys)},
			pollPause: pollPaces * r.Pace,
			deletes:   i < len(regions),
		}
		r.keys.planned = append(r.keys.planned, c.slot)
		wg.Go(func() { c.follow(ctx, regions, i) })
	}
}

// follow tests keys until ctx is done. It creates them in each Region in turn, starting at index first.
//
// A run has only one or two clock advances. So every other key whose replicas are to be deleted skips the move, and is
// ready for an early one.
func (c *customizer) follow(ctx context.Context, regions []string, first int) {
	for n := 0; ctx.Err() == nil; n++ {
		home := (first + n) % len(regions)
		c.members = slices.Concat(regions[home:], regions[:home])[:min(len(regions), maxMembers)]
		c.key = c.createKey(ctx, c.slot, c.members[0], c.step("CreateKey", c.members[0]).Text)
		if c.key != nil {
			c.slot.setKey(c.key)
			moves := !c.deletes || (first+n)%2 == 1
			c.testKey(ctx, moves)
		}
		wake.Sleep(ctx, time.Duration(n)*customizerSlowdown)
	}
}

// testKey takes a new key through its life cycle. It gives up if a stage does not complete.
func (c *customizer) testKey(ctx context.Context, moves bool) {
	primary := c.members[0]
	c.do(ctx, primary, "CreateGrant", "RevokeGrant") // no later step may bring it back, in any Region
	c.customize(ctx, primary)
	if !c.replicate(ctx, c.members[1:]) {
		return
	}
	c.inspect(ctx) // the replicas have inherited nothing

	for _, region := range c.members[1:] {
		c.customize(ctx, region)
	}
	c.inspect(ctx) // nothing has reached the primary

	if moves {
		primary = c.members[1]
		if !c.movePrimary(ctx, primary) {
			return
		}
		c.changePrimary(ctx, primary)
	}

	replicas := slices.DeleteFunc(slices.Clone(c.members), func(region string) bool { return region == primary })
	if c.deletes && c.deleteReplicas(ctx, replicas) && c.replicate(ctx, replicas) {
		c.inspect(ctx) // nothing is left of the deleted replicas
	}
}

// customize changes each property of the key in one Region, except its state. One of the two aliases has the same name
// in all Regions, as an application's would.
func (c *customizer) customize(ctx context.Context, region string) {
	c.do(ctx, region, "CreateGrant", "TagResource", "PutKeyPolicy", "UpdateKeyDescription")
	step := c.step("CreateAlias", region)
	c.setAlias(ctx, c.key, step)
	step.Alias = c.aliasIn(region)
	c.setAlias(ctx, c.key, step)
}

// inspect reads the key's properties in all its Regions. It also uses the key there, because a lookup or an
// authorization need not read the same rows as a list.
func (c *customizer) inspect(ctx context.Context) {
	for _, region := range c.members {
		c.readProperties(ctx, region, c.key)

		byAlias := c.step("Encrypt", region)
		byAlias.Alias = c.aliasIn(region)
		byAlias.ByAlias = true
		c.generator.Do(ctx, c.key, byAlias)

		crossAccount := c.step("Encrypt", region)
		crossAccount.CrossAccount = true
		c.generator.Do(ctx, c.key, crossAccount)
	}
}

// replicate creates replicas with the default settings, and reports whether all have become usable.
func (c *customizer) replicate(ctx context.Context, regions []string) bool {
	for _, region := range regions {
		if !c.reach(ctx, region, "REPLICA", func() { c.doAtPrimary(ctx, "ReplicateKey", region) }) {
			return false
		}
	}
	return true
}

// movePrimary moves the primary from the key's first Region, and reports whether the move has ended. A third Region's
// replica is disabled meanwhile, which the two keys of a move cannot be.
func (c *customizer) movePrimary(ctx context.Context, to string) bool {
	bystanders := c.members[2:]
	for _, region := range bystanders {
		c.do(ctx, region, "DisableKey")
	}
	promote := func() { c.doAtPrimary(ctx, "UpdatePrimaryRegion", to) }
	moved := c.reach(ctx, to, "PRIMARY", promote) && c.reach(ctx, c.members[0], "REPLICA", func() {})
	c.inspect(ctx) // each Region has kept its own properties
	for _, region := range bystanders {
		c.do(ctx, region, "EnableKey")
	}
	return moved
}

// changePrimary adds and removes properties of the primary, and disables it for a while.
func (c *customizer) changePrimary(ctx context.Context, region string) {
	c.customize(ctx, region)
	c.do(ctx, region, "RevokeGrant", "UntagResource", "DeleteAlias", "DisableKey")
	c.inspect(ctx) // nothing has reached the replicas
	c.reach(ctx, region, "PRIMARY", func() { c.do(ctx, region, "EnableKey") })
}

// deleteReplicas schedules the deletion of replicas, and reports whether a clock advance has then deleted them.
func (c *customizer) deleteReplicas(ctx context.Context, regions []string) bool {
	for _, region := range regions {
		if !c.reach(ctx, region, keystate.PendingDeletion, func() { c.do(ctx, region, "ScheduleKeyDeletion") }) {
			return false
		}
	}
	for _, region := range regions {
		for ctx.Err() == nil && c.describe(ctx, region).Code != kmsapi.NotFoundException {
			wake.Sleep(ctx, c.pollPause)
		}
	}
	return ctx.Err() == nil
}

// reach calls change until the key in a Region has the wanted state, as [stateOf] names it. It returns false if it
// gives up. A fault can fail or undo any request, so only a read counts.
func (c *customizer) reach(ctx context.Context, region, want string, change func()) bool {
	for poll := 0; poll < maxPolls && ctx.Err() == nil; poll++ {
		read := c.describe(ctx, region)
		state := stateOf(read)
		if state == want {
			return true
		}
		isTransient := state == keystate.Creating || state == keystate.Updating
		if !isTransient {
			change()
		}
		if poll > 0 { // the first change usually takes effect at once
			wake.Sleep(ctx, c.pollPause)
		}
	}
	return false
}

func (c *customizer) describe(ctx context.Context, region string) requestgen.Response {
	return c.generator.Do(ctx, c.key, c.step("DescribeKey", region))
}

func (c *customizer) do(ctx context.Context, region string, operations ...string) {
	for _, operation := range operations {
		c.generator.Do(ctx, c.key, c.step(operation, region))
	}
}

// doAtPrimary sends a request about another Region to the key's last known primary.
func (c *customizer) doAtPrimary(ctx context.Context, operation, other string) {
	step := c.step(operation, c.key.Primary())
	step.Other = other
	c.generator.Do(ctx, c.key, step)
}

func (c *customizer) step(operation, region string) requestgen.Step {
	c.requests++
	text := fmt.Sprintf("%s step %d", c.name, c.requests)
	return requestgen.Step{
		Operation: operation,
		Region:    region,
		Alias:     aliasOf(c.name),
		Text:      text,
		Plaintext: []byte(text),
		Seed:      uint64(c.requests),
	}
}

// aliasIn returns the alias that the key has in one Region only.
func (c *customizer) aliasIn(region string) string { return aliasOf(c.name + " " + region) }

// aliasOf returns the alias that the named client gives its keys.
func aliasOf(client string) string { return "alias/chaos-" + strings.ReplaceAll(client, " ", "-") }

// setAlias sends a step's CreateAlias, and then UpdateAlias if the alias exists. A client reuses its names for its next
// key, because every list of all aliases would otherwise grow throughout the run.
func (c *client) setAlias(ctx context.Context, key *requestgen.Key, step requestgen.Step) {
	if c.generator.Do(ctx, key, step).Code == kmsapi.AlreadyExistsException {
		step.Operation = "UpdateAlias"
		c.generator.Do(ctx, key, step)
	}
}
