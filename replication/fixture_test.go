package replication_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/membus"
)

const (
	cluster = "6e0d6a58-3f8a-4f4e-9a51-0d1f3c0f4b11"
	account = "111122223333"
	caller  = "arn:aws:iam::111122223333:root"

	east  = "us-east-1"
	west  = "eu-west-1"
	south = "ap-southeast-2"
)

// fakeRegion is an in-memory Region. A mutex replaces Raft, and commands are applied immediately.
type fakeRegion struct {
	place keyengine.Place
	ring  *keyring.Ring
	bus   replication.Bus
	relay *replication.Relay

	mu             sync.Mutex
	rows           rows.Memory
	life           uint64
	ahead          time.Duration // offset of Region time from the clock
	records        int           // number of log records written
	precheckErr    *kmsapi.Error // result of every Precheck
	precheckPanics bool          // makes every Precheck panic
	afterPrecheck  func()        // if set, is called with mu held when Precheck has decided
	viewPanics     int           // number of upcoming calls to View that panic
	proposeErr     error
	stuckAtLevel   uint32 // if set, the Region rejects newer events, like one of release 1.12.0 at that level
}

var _ replication.Region = (*fakeRegion)(nil)

func (r *fakeRegion) View(f func(*keyengine.View)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.viewPanics > 0 {
		r.viewPanics--
		panic("a defect")
	}
	f(keyengine.NewView(&r.rows, r.place))
}

func (r *fakeRegion) Propose(ctx context.Context, c keyengine.Command, secrets []eventlog.Secret) error {
	time.Sleep(time.Millisecond) // simulated commit latency
	if err := ctx.Err(); err != nil {
		return err
	}
	_, err := r.decide(c, secrets)
	return err
}

func (r *fakeRegion) decide(c keyengine.Command, secrets []eventlog.Secret) (any, error) {
	changed := make(map[keyengine.Ref]bool)
	d, err := r.append(c, secrets, changed)
	if err != nil {
		return nil, err
	}
	r.relay.Changed(r.Now(), slices.Collect(maps.Keys(changed))...)
	return d.Reply, nil
}

func (r *fakeRegion) append(c keyengine.Command, secrets []eventlog.Secret, changed map[keyengine.Ref]bool) (keyengine.Decision, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.proposeErr != nil {
		return keyengine.Decision{}, r.proposeErr
	}
	facts := keyengine.Facts{
		Now: time.Now().Add(r.ahead).UnixMilli(), RequestID: "r", HandoffTimeout: 30_000,
		Caller: kmsapi.Principal{Account: account, ARN: caller}, Regions: []string{east, west, south},
	}
	d, err := keyengine.Decide(keyengine.NewView(&r.rows, r.place), facts, c)
	if err != nil {
		return d, err
	}
	tooNew := func(e keyengine.Event) bool { return codec.Level(codec.Encode(e)) > r.stuckAtLevel }
	if r.stuckAtLevel > 0 && slices.ContainsFunc(d.Events, tooNew) {
		return keyengine.Decision{}, kmsapi.Errorf(kmsapi.KMSInternalException, "it needs a feature level that %s does not have", r.place.Region) // mirrors the real proposer
	}
	for _, e := range d.Events {
		keyengine.Evolve(&r.rows, r.place, e)
		if e, ok := e.(keyengine.FamilyEvent); ok {
			changed[e.Ref] = true
		}
	}
	for _, secret := range secrets {
		id := family.MaterialID(secret.ID)
		if slices.ContainsFunc(d.Materials, func(m keyengine.AcceptedMaterial) bool { return m.ID == id }) {
			r.rows.Put(keyengine.SecretKey(id), canonical.Marshal(keyengine.SecretRow{Leaf: secret.Leaf, Wrapped: secret.Wrapped}))
		}
	}
	if len(d.Events) > 0 {
		r.records++
	}
	return d, nil
}

func (r *fakeRegion) Precheck(context.Context, replication.PrecheckRequest) *kmsapi.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.precheckPanics {
		panic("a defect")
	}
	if r.afterPrecheck != nil {
		defer r.afterPrecheck()
	}
	return r.precheckErr
}

func (r *fakeRegion) Now() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Add(r.ahead).UnixMilli()
}

func (r *fakeRegion) Life() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(r.life, keyengine.NewView(&r.rows, r.place).Life())
}

func (r *fakeRegion) StartRecovery(ctx context.Context, remembered uint64) error {
	return r.Propose(ctx, keyengine.BeginLife{Life: remembered + 1}, nil)
}

// backup returns a copy of the Region's rows, for use with restore.
func (r *fakeRegion) backup() (backup rows.Memory) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for k, v := range r.rows.Scan(nil, nil) {
		backup.Put(bytes.Clone(k), bytes.Clone(v))
	}
	return backup
}

func (fx *fixture) restore(region string, backup rows.Memory, life uint64) {
	s := fx.regions[region]
	s.relay.Stop()
	s.set(func(r *fakeRegion) { r.rows = backup })
	fx.do(region, keyengine.BeginLife{Life: life})
	fx.startRelay(s)
}

func (r *fakeRegion) set(change func(*fakeRegion)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
}

func (r *fakeRegion) logged() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.records
}

func (r *fakeRegion) family(ref keyengine.Ref) *family.MemberState {
	out := new(family.MemberState)
	r.View(func(v *keyengine.View) {
		if l, ok := v.Family(ref); ok {
			out = l
		}
	})
	return out
}

// dump returns the Region's key-related rows as text, for comparing states.
func (r *fakeRegion) dump() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b bytes.Buffer
	for _, prefix := range []string{"k/", "f/", "c/", "m/", "o/", "t/"} {
		for k, v := range r.rows.Scan([]byte(prefix), nil) {
			fmt.Fprintf(&b, "%q=%x\n", k, v)
		}
	}
	return b.String()
}

// plain returns the plaintext of a key material that the Region holds.
func (r *fakeRegion) plain(t *testing.T, ref keyengine.Ref, id family.MaterialID) []byte {
	t.Helper()
	var leaf uint64
	var wrapped []byte
	var ok bool
	r.View(func(v *keyengine.View) { leaf, wrapped, ok = v.Secret(id) })
	if !ok {
		t.Fatalf("%s does not hold %v", r.place.Region, id)
	}
	m, err := r.ring.Unwrap(leaf, keyring.Binding{
		Partition: r.place.Partition, Account: ref.Account, KeyID: ref.KeyID, ID: id, Spec: "SYMMETRIC_DEFAULT",
	}, wrapped)
	if err != nil {
		t.Fatalf("%s: unwrap %v: %v", r.place.Region, id, err)
	}
	return m.Bytes()
}

// material generates and wraps new key material, as a real Region does.
func (r *fakeRegion) material(t *testing.T, ref keyengine.Ref) (keyengine.NewMaterial, []eventlog.Secret) {
	t.Helper()
	m, err := primitive.ReadMaterial(rand.Reader, 32)
	if err != nil {
		t.Fatal(err)
	}
	var random [32]byte
	_, _ = rand.Read(random[:])
	id := keyring.MaterialID(family.OriginAWS, ref.KeyID, random[:])
	wrapped, err := r.ring.Wrap(rand.Reader, keyring.Transit, keyring.Binding{
		Partition: r.place.Partition, Account: ref.Account, KeyID: ref.KeyID, ID: id, Spec: "SYMMETRIC_DEFAULT",
	}, m)
	if err != nil {
		t.Fatal(err)
	}
	return keyengine.NewMaterial{ID: id}, []eventlog.Secret{{ID: id, Leaf: keyring.Transit, Wrapped: wrapped}}
}

// fixture is three fake Regions connected by one in-memory bus.
type fixture struct {
	t        *testing.T
	network  *membus.Network
	settings *replication.LiveSettings
	regions  map[string]*fakeRegion
}

// withFixture runs test with a new fixture in a synctest bubble, where time is virtual.
func withFixture(t *testing.T, o membus.Options, test func(fx *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		fx := &fixture{t: t, network: membus.New(o), settings: new(replication.LiveSettings), regions: make(map[string]*fakeRegion)}
		var peers []replication.Peer
		for _, region := range []string{east, west, south} {
			ring, err := keyring.New(cluster, region, rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			fx.regions[region] = &fakeRegion{
				place: keyengine.Place{Partition: "aws", Region: region}, ring: ring, bus: fx.network.Join(region), life: 1,
			}
			keyengine.Evolve(&fx.regions[region].rows, fx.regions[region].place, keyengine.LevelRaised{Level: keyengine.BaseLevel})
			peers = append(peers, replication.Peer{Region: region, SigningKey: ring.Public().Signing})
		}
		for _, s := range fx.regions {
			s.relay = fx.newRelay(s, peers)
		}
		for _, s := range fx.regions {
			fx.startRelay(s)
		}
		defer fx.network.Close()
		defer func() {
			for _, s := range fx.regions {
				s.relay.Stop()
			}
		}()
		test(fx)
	})
}

func (fx *fixture) newRelay(r *fakeRegion, peers []replication.Peer) *replication.Relay {
	return replication.New(replication.Config{
		Place: r.place, ClusterID: cluster, Peers: peers, Region: r, Ring: r.ring, Bus: r.bus, Settings: fx.settings,
	})
}

func (fx *fixture) startRelay(r *fakeRegion) {
	fx.t.Helper()
	if err := r.relay.Start(1); err != nil {
		fx.t.Fatal(err)
	}
}

// create creates a multi-Region key in region.
func (fx *fixture) create(region string) keyengine.Ref {
	fx.t.Helper()
	var u [16]byte
	_, _ = rand.Read(u[:])
	ref := keyengine.Ref{Account: account, KeyID: arn.NewKeyID(u, true)}
	s := fx.regions[region]
	m, secrets := s.material(fx.t, ref)
	fx.do(region, keyengine.CreateKey{Request: &kmsapi.CreateKeyRequest{MultiRegion: new(true)}, KeyID: ref.KeyID, Material: m}, secrets...)
	return ref
}

func (fx *fixture) do(region string, c keyengine.Command, secrets ...eventlog.Secret) {
	fx.t.Helper()
	if _, err := fx.regions[region].decide(c, secrets); err != nil {
		fx.t.Fatalf("%s in %s: %v", c.Operation(), region, err)
	}
}

func (fx *fixture) replicate(from string, ref keyengine.Ref, to ...string) {
	fx.t.Helper()
	for _, region := range to {
		fx.do(from, keyengine.ReplicateKey{Request: &kmsapi.ReplicateKeyRequest{KeyId: &ref.KeyID, ReplicaRegion: new(region)}})
	}
}

func (fx *fixture) handOff(from string, ref keyengine.Ref, to string) {
	fx.t.Helper()
	fx.do(from, keyengine.UpdatePrimaryRegion{Request: &kmsapi.UpdatePrimaryRegionRequest{KeyId: &ref.KeyID, PrimaryRegion: new(to)}})
}

func (fx *fixture) rotate(region string, ref keyengine.Ref) family.MaterialID {
	fx.t.Helper()
	m, secrets := fx.regions[region].material(fx.t, ref)
	fx.do(region, keyengine.RotateKeyOnDemand{Request: &kmsapi.RotateKeyOnDemandRequest{KeyId: &ref.KeyID}, Material: m}, secrets...)
	return m.ID
}

// within polls cond until it is true and returns the time taken. It fails the test after d.
func (fx *fixture) within(d time.Duration, what string, cond func() bool) time.Duration {
	fx.t.Helper()
	begin := time.Now()
	for !cond() {
		if time.Since(begin) > d {
			fx.t.Fatalf("timed out after %v waiting until: %s\n%s", d, what, fx.describe())
		}
		time.Sleep(max(5*time.Millisecond, d/1000)) // virtual time is cheaper than frequent polling
	}
	return time.Since(begin)
}

func (fx *fixture) describe() string {
	var b bytes.Buffer
	for _, region := range slices.Sorted(maps.Keys(fx.regions)) {
		s := fx.regions[region]
		fmt.Fprintf(&b, "%s lag %+v stats %+v\n", region, s.relay.Lag(), s.relay.Stats())
		for _, p := range s.relay.Poison() {
			fmt.Fprintf(&b, "  poison %s %s: %s\n", p.Src, p.Kind, p.Reason)
		}
		s.View(func(v *keyengine.View) {
			for ref, l := range v.Families() {
				fmt.Fprintf(&b, "  %s %v updating=%v primary=%s version=%v held=%d of %d sv=%d\n",
					ref.KeyID, l.State, l.Updating, l.Record.Primary, l.Record.Version, len(l.Held), len(l.Record.Materials), l.SV)
			}
		})
	}
	return b.String()
}

// converged reports whether all the given members are enabled with the same record and key
// material, and the primary has nothing left to send.
func (fx *fixture) converged(ref keyengine.Ref, members ...string) bool {
	first := fx.regions[members[0]].family(ref)
	for _, region := range members {
		l := fx.regions[region].family(ref)
		if l.State != family.Enabled || l.Updating || l.Record.Version != first.Record.Version || len(l.Held) != len(l.Record.Materials) {
			return false
		}
		if region == l.Record.Primary && len(family.Obligations(region, l)) > 0 {
			return false
		}
	}
	return first.Record.Pending.IsZero() && first.Record.Handoff == nil
}

// idle reports whether no Region has pending replication.
func (fx *fixture) idle() bool {
	for _, s := range fx.regions {
		for _, lag := range s.relay.Lag() {
			if lag.PendingKeys > 0 {
				return false
			}
		}
	}
	return true
}

// sameMaterials checks that the given members all hold the same plaintext key material.
func (fx *fixture) sameMaterials(ref keyengine.Ref, members ...string) {
	fx.t.Helper()
	first := fx.regions[members[0]]
	for _, m := range first.family(ref).Record.Materials {
		want := first.plain(fx.t, ref, m.ID)
		for _, region := range members[1:] {
			if !bytes.Equal(want, fx.regions[region].plain(fx.t, ref, m.ID)) {
				fx.t.Errorf("%s holds different key material for %v", region, m.ID)
			}
		}
	}
}
