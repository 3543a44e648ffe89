package sim

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// mirrorSeeds is the number of simulated histories replayed through the key engine.
const mirrorSeeds = 150

// TestEngineMatchesProtocol replays every simulated replication message through the real key
// engine, while clients change Region-local settings such as aliases, policies, tags and grants.
// The engine must produce the same events as package family, leave the local settings untouched,
// and end with the same key record in all Regions.
func TestEngineMatchesProtocol(t *testing.T) {
	sizetest.Slow(t)
	seen := map[string]int{}
	for seed := range uint64(mirrorSeeds) {
		m := newMirror(t, seed, seen)
		Run(t.Context(), Options{Base: seed, Seeds: 1, Hostile: seed%3 > 0, Workers: 1, Watch: m})
		m.converged()
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	for _, needed := range []string{
		"ReceiveRecord", "ReceiveStatus", "FinishCreate", "replica created", "local rows compared", "records compared",
		"CreateAlias", "UpdateAlias", "DeleteAlias", "PutKeyPolicy", "TagResource", "CreateGrant", "UpdateKeyDescription",
	} {
		if seen[needed] == 0 {
			t.Errorf("not covered: %s", needed)
		}
	}
	t.Log(seen)
}

const mirrorAccount = "111122223333"

// realNames maps the simulation's short names to names that the key engine accepts, preserving sort
// order.
var realNames = map[string]string{
	"A": "ap-southeast-2", "B": "eu-west-1", "C": "sa-east-1", "D": "us-east-1", "meridian": "aws",
	"0": "mrk-00000000000000000000000000000000", "1": "mrk-00000000000000000000000000000001",
}

// A mirror replays a simulated history through one key engine per Region. It stops at the first
// backup, because the real engine backs up its entire store.
type mirror struct {
	t       *testing.T
	rng     *rand.Rand
	seen    map[string]int
	rows    map[string]*rows.Memory
	stopped bool
	n       int
}

func newMirror(t *testing.T, seed uint64, seen map[string]int) *mirror {
	m := &mirror{t: t, rng: rand.New(rand.NewPCG(seed, 7)), seen: seen, rows: map[string]*rows.Memory{}}
	for _, name := range regionNames {
		m.rows[realNames[name]] = new(rows.Memory)
		m.apply(realNames[name], keyengine.LevelRaised{Level: keyengine.FeatureLevel})
	}
	return m
}

// BackedUp implements Watcher.
func (m *mirror) BackedUp(string) { m.stopped = true }

// Restored implements Watcher.
func (m *mirror) Restored(string, uint64) { m.stopped = true }

// Decided implements Watcher.
func (m *mirror) Decided(region string, at int64, keyID string, c family.Command, events []family.Event) {
	if m.stopped {
		return
	}
	region, ref := realNames[region], keyengine.Ref{Account: mirrorAccount, KeyID: realNames[keyID]}
	command, isMessage := m.message(ref, c)
	var want []family.Event
	for _, e := range events {
		want = append(want, realOf(e))
	}
	if !isMessage {
		m.evolve(region, ref, at, want)
	} else {
		m.decide(region, ref, at, command, want)
	}
	m.randomLocalChange(at)
}

// sender returns a message sender for the named Region, with the maximum life so that it is never stale.
func sender(name string) keyengine.Sender {
	return keyengine.Sender{Region: name, Life: math.MaxUint64}
}

// message converts a cross-Region replication command to its key engine equivalent. It returns
// false for other commands.
func (m *mirror) message(ref keyengine.Ref, c family.Command) (keyengine.Command, bool) {
	switch c := c.(type) {
	case family.ReceiveRecord:
		c = realOf(c)
		return keyengine.ReceiveRecord{Record: c.Record, Certificates: c.Certificates, Materials: wrapped(c.Materials), RejectReason: c.RejectReason, Sender: sender(c.From)}, true
	case family.ReceiveStatus:
		c = realOf(c)
		return keyengine.ReceiveStatus{Ref: ref, Status: c.Status, Materials: wrapped(c.Materials)}, true
	case family.FinishCreate:
		c = realOf(c)
		return keyengine.FinishCreate{Ref: ref, Version: c.Version, Materials: wrapped(c.Materials), Sender: sender(c.From)}, true
	}
	return nil, false
}

func wrapped(ids []family.MaterialID) (out []keyengine.NewMaterial) {
	for _, id := range ids {
		out = append(out, keyengine.NewMaterial{ID: id})
	}
	return out
}

func (m *mirror) view(region string) *keyengine.View {
	return keyengine.NewView(m.rows[region], keyengine.Place{Partition: "aws", Region: region})
}

func (m *mirror) member(region string, ref keyengine.Ref) *family.MemberState {
	if l, ok := m.view(region).Family(ref); ok {
		return l
	}
	return new(family.MemberState)
}

// evolve applies events caused by clients, operators or timers directly to the engine's state.
func (m *mirror) evolve(region string, ref keyengine.Ref, at int64, events []family.Event) {
	for _, e := range events {
		m.apply(region, keyengine.FamilyEvent{Ref: ref, Event: e})
		if _, ok := e.(family.FamilyCreated); ok {
			m.apply(region, keyengine.KeyCreated{Account: ref.Account, KeyID: ref.KeyID, Key: keyengine.Key{
				CreatedAt: at, Policy: policy.Default("aws", ref.Account),
			}})
		}
	}
}

func (m *mirror) apply(region string, e keyengine.Event) {
	keyengine.Evolve(m.rows[region], keyengine.Place{Partition: "aws", Region: region}, e)
}

func (m *mirror) facts(at int64) keyengine.Facts {
	return keyengine.Facts{
		Now: at, RequestID: "r", HandoffTimeout: handoffTimeout, Regions: slices.Sorted(maps.Keys(m.rows)),
		Caller: kmsapi.Principal{Account: mirrorAccount, ARN: "arn:aws:iam::" + mirrorAccount + ":root"},
	}
}

// decide runs a replication command through the key engine and compares the resulting events with
// want.
func (m *mirror) decide(region string, ref keyengine.Ref, at int64, c keyengine.Command, want []family.Event) {
	m.seen[c.Operation()]++
	before, unchanged := m.member(region, ref), m.localRows(region)
	d, err := keyengine.Decide(m.view(region), m.facts(at), c)
	if err != nil {
		m.t.Errorf("%s in %s: %v", c.Operation(), region, err)
		return
	}
	var got []family.Event
	for _, e := range d.Events {
		if e, ok := e.(keyengine.FamilyEvent); ok {
			got = append(got, withoutAuditMark(e.Event))
		}
		m.apply(region, e)
	}
	if !same(got, want) {
		m.t.Errorf("%s in %s: engine events\n%v\nprotocol events\n%v", c.Operation(), region, described(got), described(want))
	}
	after := m.member(region, ref)
	switch {
	case before.Live() && after.Live() && before.Inc == after.Inc:
		m.seen["local rows compared"]++
		if now := m.localRows(region); !maps.Equal(now, unchanged) {
			m.t.Errorf("%s in %s changed Region-local rows: got %v, want %v", c.Operation(), region, now, unchanged)
		}
	case after.Live():
		m.seen["replica created"]++
	}
}

// withoutAuditMark clears the field that the key engine adds to the protocol's event for the audit log.
func withoutAuditMark(e family.Event) family.Event {
	if received, ok := e.(family.StatusReceived); ok {
		received.LocalChange = false
		return received
	}
	return e
}

func same(got, want []family.Event) bool {
	return slices.EqualFunc(got, want, func(a, b family.Event) bool {
		return reflect.TypeOf(a) == reflect.TypeOf(b) && bytes.Equal(canonical.Marshal(a), canonical.Marshal(b))
	})
}

func described(events []family.Event) (out []string) {
	for _, e := range events {
		out = append(out, family.Describe(e))
	}
	return out
}

// localRows returns the stored rows that are never replicated, such as key metadata, aliases,
// grants and counters. It excludes key material bookkeeping.
func (m *mirror) localRows(region string) map[string]string {
	out := map[string]string{}
	for k, v := range m.rows[region].Scan(nil, nil) {
		if name := string(k); !slices.ContainsFunc([]string{"f/", "m/", "o/", "t/", "c/leaf", "c/erased/"}, func(p string) bool { return strings.HasPrefix(name, p) }) {
			out[name] = string(v)
		}
	}
	return out
}

// randomLocalChange occasionally changes a setting that is not replicated, such as an alias, tag or
// grant.
func (m *mirror) randomLocalChange(at int64) {
	region := realNames[regionNames[m.rng.IntN(regionCount)]]
	ref := keyengine.Ref{Account: mirrorAccount, KeyID: realNames[string(rune('0'+m.rng.IntN(keyCount)))]}
	if !m.member(region, ref).Live() || m.rng.IntN(3) > 0 {
		return
	}
	m.n++
	text, alias, id := fmt.Sprintf("%s %d", region, m.n), fmt.Sprintf("alias/%d", m.rng.IntN(3)), &ref.KeyID
	root := "arn:aws:iam::" + mirrorAccount + ":root"
	calls := []keyengine.Command{
		keyengine.CreateAlias{Request: &kmsapi.CreateAliasRequest{AliasName: &alias, TargetKeyId: id}},
		keyengine.UpdateAlias{Request: &kmsapi.UpdateAliasRequest{AliasName: &alias, TargetKeyId: id}},
		keyengine.DeleteAlias{Request: &kmsapi.DeleteAliasRequest{AliasName: &alias}},
		keyengine.TagResource{Request: &kmsapi.TagResourceRequest{KeyId: id, Tags: []kmsapi.Tag{{TagKey: new("team"), TagValue: &text}}}},
		keyengine.UpdateKeyDescription{Request: &kmsapi.UpdateKeyDescriptionRequest{KeyId: id, Description: &text}},
		keyengine.CreateGrant{GrantID: fmt.Sprintf("%064x", m.n), Request: &kmsapi.CreateGrantRequest{
			KeyId: id, GranteePrincipal: &root, Operations: []kmsapi.GrantOperation{"Encrypt"},
		}},
		keyengine.PutKeyPolicy{Request: &kmsapi.PutKeyPolicyRequest{
			KeyId: id, BypassPolicyLockoutSafetyCheck: new(true), Policy: new(strings.Replace(policy.Default("aws", mirrorAccount), "key-default-1", text, 1)),
		}},
	}
	c := calls[m.rng.IntN(len(calls))]
	d, err := keyengine.Decide(m.view(region), m.facts(at), c)
	if err != nil {
		return // rejected because of the key or alias state
	}
	m.seen[c.Operation()]++
	for _, e := range d.Events {
		m.apply(region, e)
	}
}

// converged checks that every live copy of each key has the same replicated key record.
func (m *mirror) converged() {
	if m.stopped {
		return
	}
	for _, key := range []string{"0", "1"} {
		var first []byte
		for _, region := range slices.Sorted(maps.Keys(m.rows)) {
			l := m.member(region, keyengine.Ref{Account: mirrorAccount, KeyID: realNames[key]})
			if !l.Live() {
				continue
			}
			record := canonical.Marshal(l.Record)
			if m.seen["records compared"]++; first == nil {
				first = record
			}
			if !bytes.Equal(first, record) {
				m.t.Errorf("key %s: %s has a different key record", key, region)
			}
		}
	}
}

// realOf returns a deep copy of x with its strings translated through realNames.
func realOf[T any](x T) T {
	out := realValue(reflect.ValueOf(&x).Elem())
	return out.Interface().(T)
}

func realValue(v reflect.Value) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.String:
		name := v.String()
		if other, ok := realNames[name]; ok {
			name = other
		}
		out.SetString(name)
	case reflect.Struct:
		for i := range v.NumField() {
			if out.Field(i).CanSet() {
				out.Field(i).Set(realValue(v.Field(i)))
			}
		}
	case reflect.Slice:
		if v.IsNil() {
			return out
		}
		out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			out.Index(i).Set(realValue(v.Index(i)))
		}
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return out
		}
		inner := realValue(v.Elem())
		if v.Kind() == reflect.Interface {
			out.Set(inner)
			return out
		}
		out.Set(reflect.New(v.Type().Elem()))
		out.Elem().Set(inner)
	default:
		out.Set(v)
	}
	return out
}
