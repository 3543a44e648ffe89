package node_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestHistoricalKeyState checks that replaying the event log to a past point reproduces the key
// state that the Region reported at that point.
func TestHistoricalKeyState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		ctx, local, remote := t.Context(), c.Client(eastNode), c.Client(westNode)
		clients := map[string]*adminapi.Client{eastNode: must(c.Connect(eastNode))(t), westNode: must(c.Connect(westNode))(t)}
		old := kms.CreateKeyInput{MultiRegion: new(true), Description: new("it is old")}
		other, id := create(c, old).KeyId, create(c, old).KeyId
		reported := map[string][]adminapi.KeyState{}
		for _, step := range []func(){
			func() {
				must(local.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: new("alias/a"), TargetKeyId: other}))(t)
			},
			func() {
				must(local.UpdateAlias(ctx, &kms.UpdateAliasInput{AliasName: new("alias/a"), TargetKeyId: id}))(t)
			},
			func() {
				must(local.TagResource(ctx, &kms.TagResourceInput{KeyId: id, Tags: []types.Tag{{TagKey: new("k"), TagValue: new("v")}}}))(t)
			},
			func() { replicate(c, id) },
			func() {
				must(remote.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionInput{KeyId: id, Description: new("it is new")}))(t)
			},
			func() { must(local.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t) },
			func() {
				must(remote.CreateGrant(ctx, &kms.CreateGrantInput{
					KeyId: id, GranteePrincipal: new("arn:aws:iam::000000000000:role/r"), Operations: []types.GrantOperation{types.GrantOperationDecrypt},
				}))(t)
			},
			func() { must(local.DeleteAlias(ctx, &kms.DeleteAliasInput{AliasName: new("alias/a")}))(t) },
		} {
			step()
			for name, client := range clients {
				reported[name] = append(reported[name], must(client.Key(ctx, *id, adminapi.KeyQuery{}))(t))
			}
			time.Sleep(2 * time.Second)
		}
		for name, then := range reported {
			for _, want := range then {
				got := must(clients[name].Key(ctx, *id, adminapi.KeyQuery{Seq: want.Seq}))(t)
				checkMatchesListing(t, clients[name], *id, want.Time)
				want.Head, got.Head = 0, 0
				if !reflect.DeepEqual(got, want) {
					t.Errorf("%s replayed to record %d:\n%+v %+v\nreported at the time:\n%+v %+v", name, want.Seq, got, got.Own, want, want.Own)
				}
			}
		}
		shown := reported[eastNode][1] // after UpdateAlias
		if !shown.Known {
			t.Fatal("the key is unknown after UpdateAlias")
		}
		if diff := cmp.Diff([]string{"alias/a"}, shown.Own.Aliases); diff != "" {
			t.Errorf("aliases after UpdateAlias (-want +got):\n%s", diff)
		}
		if shown.Own.Description != "it is old" {
			t.Errorf("description after UpdateAlias = %q, want %q", shown.Own.Description, "it is old")
		}
		if first := reported[westNode][0]; first.Known {
			t.Errorf("before it was replicated: %+v", first)
		}
		if _, err := clients[eastNode].Key(ctx, *id, adminapi.KeyQuery{Seq: 1 << 40}); err == nil || !strings.Contains(err.Error(), "ends with record") {
			t.Errorf("a record that is not there yet: %v", err)
		}
	})
}

// The node itself applies a range, so that a page costs the same wherever it is in the list.
func TestKeyRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		var ids []string
		for range 4 {
			ids = append(ids, *create(c, kms.CreateKeyInput{}).KeyId)
		}
		slices.Sort(ids)
		node := must(c.Connect(eastNode))(t)
		account := must(node.Key(t.Context(), ids[0], adminapi.KeyQuery{}))(t).Shared.Account

		for _, tt := range []struct {
			keys storedkey.Range
			want []string
		}{
			{storedkey.Range{Account: account}, ids},
			{storedkey.Range{Account: account, From: ids[1], Limit: 2}, ids[1:3]},
			{storedkey.Range{Account: account, From: ids[1] + "\x00"}, ids[2:]},
			{storedkey.Range{Account: account, IDs: []string{ids[0], ids[2]}}, []string{ids[0], ids[2]}},
			{storedkey.Range{Account: "999999999999"}, nil},
		} {
			var sent []string
			for line, err := range node.KeysWithTags(t.Context(), tt.keys) {
				ok(t, err)
				if line.Key != nil {
					sent = append(sent, line.Key.KeyID)
				}
			}
			if diff := cmp.Diff(tt.want, sent); diff != "" {
				t.Errorf("%+v (-want +got):\n%s", tt.keys, diff)
			}
		}
	})
}

// checkMatchesListing checks that a key's state at a past time is the same whether it is queried
// alone or in the list of all keys.
func checkMatchesListing(t *testing.T, node *adminapi.Client, id, at string) {
	t.Helper()
	when := must(time.Parse(time.RFC3339, at))(t).UnixMilli()
	one := must(node.Key(t.Context(), id, adminapi.KeyQuery{AtMillis: when}))(t)
	all := adminapi.KeyState{Seq: one.Seq, Own: &adminapi.OwnState{}}
	for line, err := range node.EveryKey(t.Context(), when) {
		ok(t, err)
		if line.Key != nil && line.Key.KeyID == id {
			all = *line.Key
		}
	}
	if one.Own == nil {
		one.Own = &adminapi.OwnState{}
	}
	same := all.Known == one.Known && all.Seq == one.Seq && reflect.DeepEqual(all.Shared, one.Shared) &&
		all.Own.Role == one.Own.Role && all.Own.State == one.Own.State && slices.Equal(all.Own.Aliases, one.Own.Aliases)
	if !same {
		t.Errorf("at %s, among all keys:\n%+v %+v\nalone:\n%+v %+v", at, all, all.Own, one, one.Own)
	}
}

func TestFilteredKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		node := must(c.Connect(eastNode))(t)
		var ids []string
		for range 5 {
			ids = append(ids, *create(c, kms.CreateKeyInput{}).KeyId)
		}
		slices.Sort(ids)
		deletion := &kms.ScheduleKeyDeletionInput{KeyId: &ids[0], PendingWindowInDays: new(int32(7))}
		must(c.Client(eastNode).ScheduleKeyDeletion(t.Context(), deletion))(t)
		must(node.AdvanceClock(t.Context(), 8*dayMillis))(t)
		time.Sleep(time.Minute)

		for _, tt := range []struct {
			filter  adminapi.KeyFilter
			want    []string
			omitted int
		}{
			{adminapi.KeyFilter{}, ids, 0},
			{adminapi.KeyFilter{First: 1}, ids[1:2], 3},
			{adminapi.KeyFilter{First: 9}, ids[1:], 0},
			{adminapi.KeyFilter{Account: "000000000000", First: 2}, ids[1:3], 2},
			{adminapi.KeyFilter{Account: "111122223333", First: 2}, nil, 0},
			{adminapi.KeyFilter{Prefixes: []string{ids[0], ids[1][:13]}}, ids[:2], 0},
		} {
			var got []string
			omitted := -1
			for line, err := range node.FilteredKeys(t.Context(), tt.filter) {
				ok(t, err)
				if line.Key != nil {
					got = append(got, line.Key.KeyID)
				} else {
					omitted = line.Summary.Omitted
				}
			}
			if !slices.Equal(got, tt.want) || omitted != tt.omitted {
				t.Errorf("%+v: got %q and %d omitted, want %q and %d", tt.filter, got, omitted, tt.want, tt.omitted)
			}
		}
	})
}
