package region_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
)

// trackedState is an in-memory state that records the keys of changed rows, as the real store does.
type trackedState struct {
	*rows.Memory
	changed [][]byte
}

func (s *trackedState) Put(key, value []byte) {
	s.Memory.Put(key, value)
	s.changed = append(s.changed, key)
}

func (s *trackedState) Delete(key []byte) {
	s.Memory.Delete(key)
	s.changed = append(s.changed, key)
}

const (
	cacheAccount = "111122223333"
	granteeUser  = "arn:aws:iam::111122223333:user/alice"
	granteeRole  = "arn:aws:iam::111122223333:role/app"
	granteeOne   = "arn:aws:sts::111122223333:assumed-role/app/one"
	granteeRoot  = "arn:aws:iam::111122223333:root"
)

// cacheFixture holds one key with grants, and a row cache over that state.
type cacheFixture struct {
	t       *rapid.T
	state   *trackedState
	cache   *region.RowCache
	key     keyengine.Ref
	grants  []string
	created int
}

func newCacheFixture(t *rapid.T) *cacheFixture {
	fx := &cacheFixture{t: t, state: &trackedState{Memory: new(rows.Memory)}}
	fx.cache = region.NewRowCache(fx.state, place)
	id := arn.NewKeyID([16]byte{1}, false)
	fx.key = keyengine.Ref{Account: cacheAccount, KeyID: id}
	fx.decide(fx.state, keyengine.CreateKey{
		Request: new(kmsapi.CreateKeyRequest), KeyID: id, Material: keyengine.NewMaterial{ID: family.MaterialID{1}},
	})
	return fx
}

// decide runs a command without authorization and applies its events to state.
func (fx *cacheFixture) decide(state rows.Writer, c keyengine.Command) {
	fx.t.Helper()
	d, err := keyengine.Decide(keyengine.NewView(state, place), facts(nil), c)
	if err != nil {
		fx.t.Fatal(err)
	}
	for _, e := range d.Events {
		keyengine.Evolve(state, place, e)
	}
	if state == rows.Writer(fx.state) {
		fx.cache.Changed(fx.state.changed)
		fx.state.changed = nil
	}
}

func facts(a *keyengine.AuthRequest) keyengine.Facts {
	return keyengine.Facts{Now: 1_000_000, Caller: kmsapi.Principal{Account: cacheAccount, ARN: granteeRoot}, Auth: a}
}

// generateContext generates a small encryption context whose keys may differ only in case.
func generateContext(t *rapid.T) map[string]string {
	return rapid.MapOfN(rapid.SampledFrom([]string{"a", "A", "b", "c"}), rapid.SampledFrom([]string{"1", "2"}), 0, 3).Draw(t, "context")
}

func (fx *cacheFixture) grantRequest() *kmsapi.CreateGrantRequest {
	in := &kmsapi.CreateGrantRequest{
		KeyId: new(fx.key.KeyID), GranteePrincipal: new(rapid.SampledFrom([]string{granteeUser, granteeRole, granteeOne, granteeRoot}).Draw(fx.t, "grantee")),
		Operations: rapid.SliceOfNDistinct(rapid.SampledFrom([]kmsapi.GrantOperation{"Encrypt", "Decrypt", "DescribeKey", "CreateGrant"}), 1, 3, rapid.ID).Draw(fx.t, "operations"),
	}
	if len(in.Operations) == 1 && in.Operations[0] == "CreateGrant" { // a grant may not allow only CreateGrant
		in.Operations = append(in.Operations, "Encrypt")
	}
	switch context := generateContext(fx.t); {
	case len(context) == 0:
	case rapid.Bool().Draw(fx.t, "equals"):
		in.Constraints = &kmsapi.GrantConstraints{EncryptionContextEquals: context}
	default:
		in.Constraints = &kmsapi.GrantConstraints{EncryptionContextSubset: context}
	}
	return in
}

func (fx *cacheFixture) grant(state rows.Writer) {
	fx.created++
	sum := sha256.Sum256(fmt.Append(nil, fx.created)) // hash, so that ID order differs from creation order
	id := hex.EncodeToString(sum[:])
	fx.decide(state, keyengine.CreateGrant{Request: fx.grantRequest(), GrantID: id})
	if state == rows.Writer(fx.state) {
		fx.grants = append(fx.grants, id)
	}
}

func (fx *cacheFixture) revoke(state rows.Writer) {
	if len(fx.grants) == 0 {
		return
	}
	i := rapid.IntRange(0, len(fx.grants)-1).Draw(fx.t, "which")
	id := fx.grants[i]
	if state == rows.Writer(fx.state) {
		fx.grants = slices.Delete(fx.grants, i, i+1)
	} else if _, found := keyengine.NewView(state, place).Grant(keyengine.GrantRef{Key: fx.key, ID: id}); !found {
		return
	}
	fx.decide(state, keyengine.RevokeGrant{Request: &kmsapi.RevokeGrantRequest{KeyId: new(fx.key.KeyID), GrantId: &id}})
}

var cachePolicies = []string{
	`{"Effect":"Allow","Principal":{"AWS":"` + granteeRoot + `"},"Action":"kms:*","Resource":"*"}`,
	`{"Effect":"Allow","Principal":{"AWS":"` + granteeUser + `"},"Action":"kms:Encrypt","Resource":"*"}`,
	`{"Effect":"Deny","Principal":"*","Action":"kms:Decrypt","Resource":"*"}`,
}

func (fx *cacheFixture) policy(state rows.Writer) {
	text := document(rapid.SampledFrom(cachePolicies).Draw(fx.t, "policy"))
	fx.decide(state, keyengine.PutKeyPolicy{Request: &kmsapi.PutKeyPolicyRequest{KeyId: &fx.key.KeyID, Policy: &text}})
}

// change applies a random change to the key's grants, policy or rotation setting.
func (fx *cacheFixture) change(state rows.Writer) {
	switch rapid.IntRange(0, 6).Draw(fx.t, "change") {
	case 0:
		fx.revoke(state)
	case 1:
		fx.policy(state)
	case 2:
		days := rapid.Int32Range(90, 99).Draw(fx.t, "days")
		fx.decide(state, keyengine.EnableKeyRotation{Request: &kmsapi.EnableKeyRotationRequest{KeyId: &fx.key.KeyID, RotationPeriodInDays: &days}})
	default:
		fx.grant(state)
	}
}

// authQuery is a randomly generated request to authorize.
type authQuery struct {
	who     policy.Principal
	op      string
	context map[string]string
	child   *kmsapi.CreateGrantRequest
}

func (fx *cacheFixture) query() authQuery {
	q := authQuery{op: rapid.SampledFrom([]string{"Encrypt", "Decrypt", "DescribeKey", "CreateGrant", "EnableKey"}).Draw(fx.t, "op"), context: generateContext(fx.t), child: fx.grantRequest()}
	q.who = rapid.SampledFrom([]policy.Principal{
		{Kind: policy.User, Account: cacheAccount, ARN: granteeUser},
		{Kind: policy.RoleSession, Account: cacheAccount, ARN: granteeOne, Role: granteeRole},
		{Kind: policy.Root, Account: cacheAccount, ARN: granteeRoot},
		{Kind: policy.FederatedUser, Account: cacheAccount, ARN: "arn:aws:sts::111122223333:federated-user/bob", User: granteeUser},
	}).Draw(fx.t, "who")
	return q
}

// authorize returns the authorization decision for q under view v.
func (q authQuery) authorize(v *keyengine.View, key keyengine.Ref) (got keyengine.AuthDecision) {
	a := &keyengine.AuthRequest{Caller: &q.who, Policies: new(policy.Policies), OnDecision: func(d keyengine.AuthDecision) { got = d }}
	f, id := facts(a), &key.KeyID
	switch q.op {
	case "Encrypt":
		a.Input = &kmsapi.EncryptRequest{KeyId: id, EncryptionContext: q.context}
		_, _ = v.Use(f, q.op, *id) // the decision is captured by the Decided callback
	case "Decrypt":
		a.Input = &kmsapi.DecryptRequest{KeyId: id, EncryptionContext: q.context}
		_, _ = v.Use(f, q.op, *id)
	case "DescribeKey":
		in := &kmsapi.DescribeKeyRequest{KeyId: id}
		a.Input = in
		_, _ = v.DescribeKey(f, in)
	case "CreateGrant":
		q.child.DryRun = new(true)
		a.Input = q.child
		_, _ = keyengine.Decide(v, f, keyengine.CreateGrant{Request: q.child, GrantID: hex.EncodeToString(make([]byte, 32))})
	case "EnableKey":
		in := &kmsapi.EnableKeyRequest{KeyId: id}
		a.Input = in
		_, _ = keyengine.Decide(v, f, keyengine.EnableKey{Request: in})
	}
	return got
}

// Authorization must give the same decision with and without the row cache: on the latest state, on
// a proposer's uncommitted batch, and on an older snapshot.
func TestRowCacheMatchesUncachedDecisions(t *testing.T) {
	allowed := 0
	rapid.Check(t, func(t *rapid.T) {
		fx := newCacheFixture(t)
		frozen := fx.frozen()
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				frozen = fx.frozen()
			case 1:
				fx.cache.Clear()
			default:
				fx.change(fx.state)
			}
			q := fx.query()
			for _, r := range []rows.Reader{fx.state, rows.NewOverlay(fx.state)} {
				fx.sameState(keyengine.NewestView(r, place, fx.cache), r)
			}
			fx.sameState(keyengine.FrozenView(frozen, place, fx.cache), frozen)
			newest := q.authorize(keyengine.NewestView(fx.state, place, fx.cache), fx.key)
			if want := q.authorize(keyengine.NewView(fx.state, place), fx.key); !reflect.DeepEqual(newest, want) {
				t.Fatalf("%+v:\ncached %+v\nuncached %+v", q, newest, want)
			}
			if newest.Reason == policy.ByGrant {
				allowed++
			}
			was := q.authorize(keyengine.FrozenView(frozen, place, fx.cache), fx.key)
			if want := q.authorize(keyengine.NewView(frozen, place), fx.key); was.Allowed != want.Allowed || was.Reason != want.Reason {
				t.Fatalf("%+v on an old snapshot:\ncached %+v\nuncached %+v", q, was, want)
			}
			draft := rows.NewOverlay(fx.state)
			for range rapid.IntRange(1, 3).Draw(t, "drafted") {
				fx.change(draft)
			}
			fx.sameState(keyengine.NewestView(draft, place, fx.cache), draft)
			over := q.authorize(keyengine.NewestView(draft, place, fx.cache), fx.key)
			if want := q.authorize(keyengine.NewView(draft, place), fx.key); !reflect.DeepEqual(over, want) {
				t.Fatalf("%+v in a batch:\ncached %+v\nuncached %+v", q, over, want)
			}
		}
	})
	if allowed == 0 {
		t.Error("no call was ever allowed by a grant")
	}
}

// sameState checks the cached key against a fresh decode of its rows, to detect mutation of shared
// cached values.
func (fx *cacheFixture) sameState(v *keyengine.View, r rows.Reader) {
	fx.t.Helper()
	got, _ := v.Family(fx.key)
	if want, _ := keyengine.NewView(r, place).Family(fx.key); !reflect.DeepEqual(got, want) {
		fx.t.Fatalf("cached %+v\nuncached %+v", got, want)
	}
}

func (fx *cacheFixture) frozen() *rows.Memory {
	m := new(rows.Memory)
	for k, v := range fx.state.Scan(nil, nil) {
		m.Put(k, v)
	}
	return m
}

// racingReader runs a change once, immediately after the next row is read.
type racingReader struct {
	rows.Reader
	change func()
}

func (r *racingReader) Get(key []byte) ([]byte, bool) {
	row, ok := r.Reader.Get(key)
	if change := r.change; change != nil {
		r.change = nil
		change()
	}
	return row, ok
}

// A row that is invalidated while being read must not be cached, so that the next read sees the new
// value.
func TestRowCacheInvalidationRace(t *testing.T) {
	id := arn.NewKeyID([16]byte{1}, false)
	for name, invalidate := range map[string]func(k *region.RowCache, changed [][]byte){
		"record":  (*region.RowCache).Changed,
		"restore": func(c *region.RowCache, _ [][]byte) { c.Clear() },
	} {
		state := &trackedState{Memory: new(rows.Memory)}
		decide := func(c keyengine.Command) {
			d, err := keyengine.Decide(keyengine.NewView(state, place), facts(nil), c)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range d.Events {
				keyengine.Evolve(state, place, e)
			}
		}
		decide(keyengine.CreateKey{Request: new(kmsapi.CreateKeyRequest), KeyID: id, Material: keyengine.NewMaterial{ID: family.MaterialID{1}}})
		reader := &racingReader{Reader: state}
		cache := region.NewRowCache(reader, place)
		reader.change = func() {
			state.changed = nil
			decide(keyengine.DisableKey{Request: &kmsapi.DisableKeyRequest{KeyId: &id}})
			invalidate(cache, state.changed)
		}
		for _, want := range []family.State{family.Enabled, family.Disabled} {
			l, _ := keyengine.NewestView(reader, place, cache).Family(keyengine.Ref{Account: cacheAccount, KeyID: id})
			if l.State != want {
				t.Errorf("%s: the key is %v, want %v", name, l.State, want)
			}
		}
	}
}

// The row cache stays within its limit even when it fills with lookups of nonexistent keys.
func TestRowCacheIsBounded(t *testing.T) {
	cache := region.NewRowCache(new(rows.Memory), place)
	view := keyengine.NewestView(new(rows.Memory), place, cache)
	least, shrank := 0, false
	for n := range 150_000 {
		view.Family(keyengine.Ref{Account: cacheAccount, KeyID: fmt.Sprint(n)})
		size, most := cache.DecodedBytes()
		if size > most {
			t.Fatalf("%d bytes of %d are cached", size, most)
		}
		shrank, least = shrank || size < least, size
	}
	if !shrank {
		t.Error("the bound was never reached: the test shows nothing")
	}
}

// A grant takes effect as soon as CreateGrant returns and ends as soon as RevokeGrant returns,
// despite concurrent changes to the same grantee's other grants.
func TestGrantCacheIsLinearizable(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{}`, &created)
	key := *created.KeyMetadata.KeyId
	caller := &identity.Caller{Attrs: policy.Principal{Kind: policy.User, Account: "000000000000", ARN: benchUser, UserName: "alice"}}
	encrypt := func(context string) error {
		call := &kmsapi.Call{
			RequestID: "r", Caller: caller.Principal(), Identity: caller, Consistency: "eventual",
			Raw: kmsapi.Raw{Body: fmt.Appendf(nil, `{"KeyId":%q,"Plaintext":"eA==","EncryptionContext":{"of":%q}}`, key, context)},
		}
		_, err := fx.dispatch(t.Context(), 0, "Encrypt", call)
		return err
	}
	grant := func(context string) string {
		var out kmsapi.CreateGrantResponse
		fx.do(0, "CreateGrant", fmt.Sprintf(
			`{"KeyId":%q,"GranteePrincipal":%q,"Operations":["Encrypt"],"Constraints":{"EncryptionContextSubset":{"of":%q}}}`, key, benchUser, context,
		), &out)
		return *out.GrantId
	}
	revoke := func(id string) { fx.do(0, "RevokeGrant", fmt.Sprintf(`{"KeyId":%q,"GrantId":%q}`, key, id), nil) }
	stop := make(chan struct{})
	var others sync.WaitGroup
	for _, busy := range []func(){
		func() { _ = encrypt("both") }, // races with the grant changes, so either result is valid
		func() { revoke(grant("both")) },
	} {
		others.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					busy()
				}
			}
		})
	}
	for range 60 {
		id := grant("mine")
		if err := encrypt("mine"); err != nil {
			t.Errorf("with the grant: %v", err)
		}
		revoke(id)
		if err := encrypt("mine"); code(err) != kmsapi.AccessDeniedException {
			t.Errorf("after revoking the grant: %v", err)
		}
	}
	close(stop)
	others.Wait()
}
