package effects

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region"
)

// acceptReplica changes the replica that east asks for and west creates. It drops the client's request.
func acceptReplica(e *editor, change func(*family.Init)) {
	var accepted family.Init
	_, request := e.first("ReplicateKey")
	changeEvent(request, func(added *family.ReplicaAdded) { changeRequest(&added.Record, change) })
	_, c := e.scheduled(west, "ReplicaCreated")
	changeEvent(c, func(created *family.ReplicaCreated) {
		changeRequest(&created.Record, func(init *family.Init) {
			change(init)
			accepted = *init
		})
	})
	changeNewKey(c, func(key *keyengine.Key) { key.Policy = accepted.Policy })
	e.Writes = slices.DeleteFunc(e.Writes, func(w Write) bool { return w.operation == "ReplicateKey" })
	e.IgnoresInvocations = true
}

// acceptMove gives the replica some policies just before it consents to the move. A client learns that they are
// committed at the given time since the request for the move began.
func acceptMove(e *editor, since time.Duration, policies ...string) {
	record, c := e.scheduled(west, "Frozen")
	ref := c.events[0].(keyengine.FamilyEvent).Ref
	puts := Record{Seq: record.Seq - 1, Applied: record.Applied}
	for _, policy := range policies {
		put := keyengine.PolicyPut{Account: ref.Account, KeyID: ref.KeyID, Policy: policy}
		puts.commands = append(puts.commands, command{events: []keyengine.Event{put}})
	}
	e.Logs[west] = slices.Insert(e.Logs[west], int(puts.Seq), puts)

	acknowledgment := attempt{
		end:      e.write("UpdatePrimaryRegion").began.Add(since),
		status:   http.StatusOK,
		position: region.Session{Region: west, Life: 1, Seq: puts.Seq},
	}
	e.Writes = append(e.Writes, Write{region: west, operation: "PutKeyPolicy", attempts: []attempt{acknowledgment}})
}

func recoverWest(e *editor) {
	recovery := command{events: []keyengine.Event{keyengine.LifeBegun{Life: 2}}}
	e.Logs[west] = append(e.Logs[west], Record{Seq: 1 << 20, commands: []command{recovery}})
}

func withCondition(policy string) string {
	return strings.Replace(policy, `"Deny",`, `"Deny","Condition":{"Null":{"kms:ViaService":"false"}},`, 1)
}

func TestConsentMustNotBeDenied(t *testing.T) {
	const (
		lockedOut = "creates a replica of key .* but its policy denies PutKeyPolicy"
		denied    = "consents to become the primary of key .* but its policy has denied that since"
		before    = -time.Millisecond
	)
	locksOut := denying("PutKeyPolicy")
	deniesMove := denying("UpdatePrimaryRegion")
	replica := func(policy string, change func(*family.Init)) func(*editor) {
		return func(e *editor) {
			acceptReplica(e, func(init *family.Init) {
				init.Policy = policy
				change(init)
			})
		}
	}
	move := func(since time.Duration, policies ...string) func(*editor) {
		return func(e *editor) { acceptMove(e, since, policies...) }
	}
	both := func(first, second func(*editor)) func(*editor) {
		return func(e *editor) {
			first(e)
			second(e)
		}
	}
	asOwner := func(*family.Init) {}
	const role = "arn:aws:iam::000000000000:role/app"

	run := recordRun(t)
	for name, tc := range map[string]testCase{
		"replica that locks its owner out": {violation: lockedOut, edit: replica(locksOut, asOwner)},
		"replica with another denial":      {edit: replica(denying("Sign"), asOwner)},
		"replica with a condition":         {edit: replica(withCondition(locksOut), asOwner)},
		"replica that bypasses the check":  {edit: replica(locksOut, func(i *family.Init) { i.BypassSafety = true })},
		"replica of a role":                {edit: replica(locksOut, func(i *family.Init) { i.By = role })},
		"replica after a recovery":         {violation: lockedOut, edit: both(replica(locksOut, asOwner), recoverWest)},

		"move denied before the request": {violation: denied, edit: move(before, deniesMove)},
		"move denied again":              {violation: denied, edit: move(before, deniesMove, keyPolicy, deniesMove)},
		"move denied since the replica's creation": {
			violation: denied, edit: both(replica(deniesMove, asOwner), move(before)),
		},
		"move denied as the request began": {edit: move(0, deniesMove)},
		"move allowed again":               {edit: move(before, deniesMove, keyPolicy)},
		"move under another denial":        {edit: move(before, denying("Sign"))},
		"move denied on a condition":       {edit: move(before, withCondition(deniesMove))},
		"move after a recovery":            {edit: both(move(before, deniesMove), recoverWest)},
		"move whose request is unknown": {edit: both(move(before, deniesMove), func(e *editor) {
			delete(e.Logs, east)
		})},
		"move denied after the last acknowledged record": {edit: both(move(before, deniesMove), func(e *editor) {
			e.Writes[len(e.Writes)-1].attempts[0].position.Seq--
		})},
	} {
		t.Run(name, func(t *testing.T) { tc.checkViolation(t, run) })
	}
}
