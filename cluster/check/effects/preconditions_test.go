package effects

import (
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/family"
)

func TestWriteIsAcceptedTwice(t *testing.T) {
	repeat := func(operation string) func(*editor) {
		return func(e *editor) {
			record, c := e.first(operation)
			record.commands = append(record.commands, *c)
		}
	}
	runCases(t, map[string]testCase{
		"ReplicateKey":        {violation: "rejected: the key already existed in " + west, edit: repeat("ReplicateKey")},
		"ScheduleKeyDeletion": {violation: "rejected: the key was PendingDeletion", edit: repeat("ScheduleKeyDeletion")},
	})
}

func TestPreconditions(t *testing.T) {
	const south = "ap-southeast-2"
	pending := family.MaterialID{2}
	type key = family.MemberState
	idle := func(*key) {}
	moving := func(k *key) {
		k.Updating = true
		k.Record.Handoff = &family.Handoff{To: west}
	}
	handedOff := func(k *key) {
		k.Updating = true
		k.Record.Primary = west
	}
	imported := func(held ...family.MaterialID) func(*key) {
		return func(k *key) {
			k.Record.Origin = family.OriginExternal
			k.Record.Pending = pending
			k.Statuses = []family.Status{{From: west, Held: held}}
		}
	}
	addMaterial := func(k *key) {
		k.Record.Version.Seq++
		k.Record.Materials = append(slices.Clone(k.Record.Materials), family.Material{ID: family.MaterialID{3}})
	}
	recovering := func(k *key) { k.Suspended = true }
	resume := func(k *key) { k.Suspended = false }

	for _, tc := range []struct {
		operation, region, other string
		before, change           func(*key)
		want                     string // part of the error; empty if the write is valid
	}{
		{"ReplicateKey", east, south, idle, idle, ""}, // its replica was deleted
		{"ReplicateKey", east, west, idle, idle, "already existed"},
		{"ReplicateKey", east, west, recovering, resume, ""},
		{"DisableKey", east, "", recovering, idle, ""},
		{"CancelKeyDeletion", east, "", recovering, idle, "was Enabled"},
		{"ReplicateKey", east, south, moving, idle, "was Updating"},
		{"ReplicateKey", west, south, idle, idle, "was a replica"},
		{"EnableKeyRotation", east, "", moving, idle, ""},
		{"EnableKeyRotation", west, "", moving, idle, "was a replica"},
		{"EnableKeyRotation", east, "", handedOff, idle, "was a replica"},
		{"DisableKey", west, "", moving, idle, "was Updating"},
		{"UpdatePrimaryRegion", east, west, idle, idle, ""},
		{"UpdatePrimaryRegion", east, west, moving, idle, ""},
		{"UpdatePrimaryRegion", east, west, handedOff, idle, ""},
		{"UpdatePrimaryRegion", east, east, moving, idle, "a move to " + west},
		{"UpdatePrimaryRegion", east, south, idle, idle, "no replica in " + south},
		{"UpdatePrimaryRegion", west, east, idle, idle, "was a replica"},
		{"RotateKeyOnDemand", east, "", idle, idle, ""},
		{"RotateKeyOnDemand", east, "", imported(pending), idle, ""},
		{"RotateKeyOnDemand", east, "", imported(), idle, "in " + west + " had not reported"},
		{"ImportKeyMaterial", west, "", imported(), idle, ""},
		{"ImportKeyMaterial", east, "", idle, addMaterial, ""},
		{"ImportKeyMaterial", east, "", imported(), addMaterial, "pending rotation"},
		{"ImportKeyMaterial", west, "", idle, addMaterial, "only its primary"},
	} {
		before := key{State: family.Enabled}
		before.Record.Primary = east
		before.Record.Members = []family.Member{{Region: east}, {Region: west}, {Region: south, Gone: true}}
		tc.before(&before)
		after := before
		tc.change(&after)
		e := effect{
			transition: transition{region: tc.region, operation: tc.operation, before: &before, after: &after},
			in:         parameters{ReplicaRegion: tc.other, PrimaryRegion: tc.other},
		}
		got := ""
		if err := e.checkPreconditions(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s in %s for %q: got the error %q, want %q", tc.operation, tc.region, tc.other, got, tc.want)
		}
	}
}
