package keyengine_test

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

const (
	account = "111122223333"
	start   = 1767225600000 // 2026-01-01T00:00:00Z
	day     = 24 * 60 * 60 * 1000
)

// tb is the subset of methods shared by testing.TB and rapid.T.
type tb interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

// fixture is a set of in-memory Regions. The test delivers replication messages between them
// explicitly.
type fixture struct {
	byRegion map[string]*testRegion
	now      int64
	keys     int
	secrets  int
	grants   int
	stores   int
	names    map[string]string // placeholders such as "$k1" (key), "$m1" (material) and "$g1" (grant) to IDs
	watch    func(*testRegion, keyengine.Command, keyengine.Facts)

	cluster       []string // Facts.Regions
	rotationTime  int64    // milliseconds
	deletionDelay int64
}

// testRegion holds one Region's rows and event log.
type testRegion struct {
	place keyengine.Place
	rows  *rows.Memory
	log   []keyengine.Event
}

func newFixture(regions ...string) *fixture {
	w := &fixture{byRegion: map[string]*testRegion{}, now: start, names: map[string]string{}}
	quoted, _ := json.Marshal(policy.Default("aws", account))
	w.names["$defaultPolicy"] = string(quoted[1 : len(quoted)-1])
	for _, r := range regions {
		s := &testRegion{place: keyengine.Place{Partition: "aws", Region: r}}
		s.load(keyengine.LevelRaised{Level: keyengine.FeatureLevel})
		w.byRegion[r] = s
	}
	return w
}

// load replaces the Region's log, and rebuilds its rows without their secrets.
func (r *testRegion) load(log ...keyengine.Event) {
	r.rows, r.log = new(rows.Memory), log
	for _, e := range log {
		keyengine.Evolve(r.rows, r.place, e)
	}
}

// storeAtLevel gives the Region the log of an earlier release, which wrote each event as downgrade returns it.
func (r *testRegion) storeAtLevel(level uint32, downgrade func(keyengine.Event) keyengine.Event) {
	log := []keyengine.Event{keyengine.LevelRaised{Level: level}}
	for _, e := range r.log[1:] {
		log = append(log, downgrade(e))
	}
	r.load(log...)
}

func (r *testRegion) view() *keyengine.View { return keyengine.NewView(r.rows, r.place) }

func (fx *fixture) facts(acct string) keyengine.Facts {
	return keyengine.Facts{
		Now: fx.now, RequestID: "r", HandoffTimeout: 30_000, DeletionDelay: fx.deletionDelay,
		Regions: fx.cluster,
		Caller:  kmsapi.Principal{Account: acct, ARN: "arn:aws:iam::" + acct + ":root", AccessKeyID: "test"},
	}
}

// factsAt returns Facts whose time includes the Region's clock offset.
func (fx *fixture) factsAt(r *testRegion, acct string) keyengine.Facts {
	f := fx.facts(acct)
	f.Now = fx.time(r)
	return f
}

// time returns the fixture's clock plus the Region's clock offset.
func (fx *fixture) time(r *testRegion) int64 { return fx.now + r.view().ClockOffset() }

// decide runs a command, stores the secrets that it accepted, and applies and logs its events.
func (fx *fixture) decide(r *testRegion, acct string, c keyengine.Command) (keyengine.Decision, error) {
	if fx.watch != nil {
		fx.watch(r, c, fx.factsAt(r, acct))
	}
	d, err := keyengine.Decide(r.view(), fx.factsAt(r, acct), c)
	if err != nil {
		return d, err
	}
	for _, m := range d.Materials {
		r.rows.Put(keyengine.SecretKey(m.SecretID()), canonical.Marshal(keyengine.SecretRow{Leaf: m.Leaf, Wrapped: m.ID[:4]}))
	}
	for _, e := range d.Events {
		keyengine.Evolve(r.rows, r.place, e)
		if created, ok := e.(keyengine.GrantCreated); ok && created.Grant.Name != "" {
			fx.renameGrant(created.GrantID)
		}
	}
	r.log = append(r.log, d.Events...)
	return d, nil
}

func (fx *fixture) newKeyID(multi bool) string {
	fx.keys++
	var u [16]byte
	u[15] = byte(fx.keys)
	u[14] = byte(fx.keys >> 8)
	u[13] = byte(fx.keys >> 16)
	id := arn.NewKeyID(u, multi)
	fx.names[fmt.Sprintf("$k%d", fx.keys)] = id
	return id
}

func (fx *fixture) newMaterial(r *testRegion) keyengine.NewMaterial {
	fx.secrets++
	id := family.MaterialID(sha256.Sum256(fmt.Append(nil, "material", fx.secrets)))
	fx.names[fmt.Sprintf("$m%d", fx.secrets)] = id.String()
	return keyengine.NewMaterial{ID: id}
}

// importing builds an ImportKeyMaterial command from a fake request. The token's first byte is its
// validity in hours, and 0xff marks an invalid token. Wrapped bytes such as 01 define the
// placeholder $i01.
func (fx *fixture) importing(r *testRegion, in *kmsapi.ImportKeyMaterialRequest) keyengine.ImportKeyMaterial {
	c := keyengine.ImportKeyMaterial{Request: in}
	if in.ImportToken[0] == 0xff {
		c.UnwrapErr = kmsapi.Errorf(kmsapi.InvalidImportTokenException, "not a token")
		return c
	}
	c.TokenExpires = fx.time(r) + int64(in.ImportToken[0])*60*60*1000
	id := family.MaterialID(sha256.Sum256(fmt.Append(nil, *in.KeyId, in.EncryptedKeyMaterial)))
	if i := strings.LastIndexByte(*in.KeyId, '/'); i >= 0 {
		id = sha256.Sum256(fmt.Append(nil, (*in.KeyId)[i+1:], in.EncryptedKeyMaterial))
	}
	fx.names[fmt.Sprintf("$i%x", in.EncryptedKeyMaterial)] = id.String()
	c.Material = keyengine.NewMaterial{ID: id}
	return c
}

// rewrap simulates decrypting key material received from another Region.
func (r *testRegion) rewrap(ids []family.MaterialID) []keyengine.NewMaterial {
	var out []keyengine.NewMaterial
	for _, id := range ids {
		out = append(out, keyengine.NewMaterial{ID: id})
	}
	return out
}

// command converts an API request to an engine command. It returns false for read-only operations.
func (fx *fixture) command(r *testRegion, op string, in kmsapi.Input) (keyengine.Command, bool) {
	switch in := in.(type) {
	case *kmsapi.CreateKeyRequest:
		multi := in.MultiRegion != nil && *in.MultiRegion
		c := keyengine.CreateKey{Request: in, KeyID: fx.newKeyID(multi), Material: fx.newMaterial(r)}
		if in.CustomKeyStoreId != nil {
			c.ManagerKey = fmt.Sprint("hsm-key-", fx.keys)
		}
		if in.XksKeyId != nil {
			c.ManagerKey = *in.XksKeyId
		}
		return c, true
	case *kmsapi.CreateCustomKeyStoreRequest:
		fx.stores++
		id := fmt.Sprintf("cks-%017x", fx.stores)
		if name := "$" + *in.CustomKeyStoreName; fx.names[name] == "" {
			fx.names[name] = id
		}
		return keyengine.CreateCustomKeyStore{Request: in, StoreID: id, Credential: fx.newMaterial(r)}, true
	case *kmsapi.UpdateCustomKeyStoreRequest:
		c := keyengine.UpdateCustomKeyStore{Request: in}
		if in.KeyStorePassword != nil || in.XksProxyAuthenticationCredential != nil {
			c.Credential = fx.newMaterial(r)
		}
		return c, true
	case *kmsapi.ConnectCustomKeyStoreRequest:
		return keyengine.ConnectCustomKeyStore{Request: in}, true
	case *kmsapi.DisconnectCustomKeyStoreRequest:
		return keyengine.DisconnectCustomKeyStore{Request: in}, true
	case *kmsapi.DeleteCustomKeyStoreRequest:
		return keyengine.DeleteCustomKeyStore{Request: in}, true
	case *kmsapi.RotateKeyOnDemandRequest:
		return keyengine.RotateKeyOnDemand{Request: in, Material: fx.newMaterial(r), Duration: fx.rotationTime}, true
	case *kmsapi.ImportKeyMaterialRequest:
		return fx.importing(r, in), true
	case *kmsapi.DeleteImportedKeyMaterialRequest:
		return keyengine.DeleteImportedKeyMaterial{Request: in}, true
	case *kmsapi.EnableKeyRequest:
		return keyengine.EnableKey{Request: in}, true
	case *kmsapi.DisableKeyRequest:
		return keyengine.DisableKey{Request: in}, true
	case *kmsapi.UpdateKeyDescriptionRequest:
		return keyengine.UpdateKeyDescription{Request: in}, true
	case *kmsapi.ScheduleKeyDeletionRequest:
		return keyengine.ScheduleKeyDeletion{Request: in}, true
	case *kmsapi.CancelKeyDeletionRequest:
		return keyengine.CancelKeyDeletion{Request: in}, true
	case *kmsapi.CreateAliasRequest:
		return keyengine.CreateAlias{Request: in}, true
	case *kmsapi.UpdateAliasRequest:
		return keyengine.UpdateAlias{Request: in}, true
	case *kmsapi.DeleteAliasRequest:
		return keyengine.DeleteAlias{Request: in}, true
	case *kmsapi.TagResourceRequest:
		return keyengine.TagResource{Request: in}, true
	case *kmsapi.UntagResourceRequest:
		return keyengine.UntagResource{Request: in}, true
	case *kmsapi.PutKeyPolicyRequest:
		return keyengine.PutKeyPolicy{Request: in}, true
	case *kmsapi.ReplicateKeyRequest:
		return keyengine.ReplicateKey{Request: in}, true
	case *kmsapi.UpdatePrimaryRegionRequest:
		return keyengine.UpdatePrimaryRegion{Request: in}, true
	case *kmsapi.EnableKeyRotationRequest:
		return keyengine.EnableKeyRotation{Request: in}, true
	case *kmsapi.DisableKeyRotationRequest:
		return keyengine.DisableKeyRotation{Request: in}, true
	case *kmsapi.CreateGrantRequest:
		return keyengine.CreateGrant{Request: in, GrantID: fx.newGrantID()}, true
	case *kmsapi.RetireGrantRequest:
		return keyengine.RetireGrant{Request: in, Token: parseToken(in.GrantToken)}, true
	case *kmsapi.RevokeGrantRequest:
		return keyengine.RevokeGrant{Request: in}, true
	}
	return nil, false
}

// read runs a read-only operation. Cryptographic operations return the key that they would use.
func read(v *keyengine.View, f keyengine.Facts, op string, in kmsapi.Input) (any, error) {
	switch in := in.(type) {
	case *kmsapi.DescribeKeyRequest:
		return v.DescribeKey(f, in)
	case *kmsapi.DescribeCustomKeyStoresRequest:
		return v.DescribeCustomKeyStores(f, in)
	case *kmsapi.ListKeysRequest:
		return v.ListKeys(f, in)
	case *kmsapi.ListAliasesRequest:
		return v.ListAliases(f, in)
	case *kmsapi.ListResourceTagsRequest:
		return v.ListResourceTags(f, in)
	case *kmsapi.GetKeyPolicyRequest:
		return v.GetKeyPolicy(f, in)
	case *kmsapi.GetKeyLastUsageRequest:
		return v.GetKeyLastUsage(f, in)
	case *kmsapi.ListKeyPoliciesRequest:
		return v.ListKeyPolicies(f, in)
	case *kmsapi.GetKeyRotationStatusRequest:
		return v.GetKeyRotationStatus(f, in)
	case *kmsapi.ListKeyRotationsRequest:
		return v.ListKeyRotations(f, in)
	case *kmsapi.ListGrantsRequest:
		return v.ListGrants(f, in)
	case *kmsapi.ListRetirableGrantsRequest:
		return v.ListRetirableGrants(f, in)
	case *kmsapi.GetParametersForImportRequest:
		return v.GetParametersForImport(f, in)
	case *kmsapi.EncryptRequest:
		if in.EncryptionAlgorithm != nil {
			return use(v, f, op, *in.KeyId, string(*in.EncryptionAlgorithm))
		}
		return v.Use(f, op, *in.KeyId)
	case *kmsapi.DecryptRequest:
		if in.KeyId == nil {
			return nil, errUnsupportedOp // the key is in the ciphertext
		}
		return v.Use(f, op, *in.KeyId) // as for a ciphertext of that key
	case *kmsapi.ReEncryptRequest:
		return v.Use(f, op, *in.DestinationKeyId)
	case *kmsapi.SignRequest:
		return use(v, f, op, *in.KeyId, string(*in.SigningAlgorithm))
	case *kmsapi.VerifyRequest:
		return use(v, f, op, *in.KeyId, string(*in.SigningAlgorithm))
	case *kmsapi.GenerateMacRequest:
		return use(v, f, op, *in.KeyId, string(*in.MacAlgorithm))
	case *kmsapi.VerifyMacRequest:
		return use(v, f, op, *in.KeyId, string(*in.MacAlgorithm))
	case *kmsapi.DeriveSharedSecretRequest:
		return use(v, f, op, *in.KeyId, string(*in.KeyAgreementAlgorithm))
	case *kmsapi.EncapsulateRequest:
		return use(v, f, op, *in.KeyId, string(*in.EncapsulationAlgorithm))
	case *kmsapi.DecapsulateRequest:
		return use(v, f, op, *in.KeyId, string(*in.EncapsulationAlgorithm))
	case *kmsapi.GetPublicKeyRequest:
		out, _, err := v.DescribePublicKey(f, in)
		return out, err
	case *kmsapi.GenerateDataKeyRequest:
		return v.Use(f, op, *in.KeyId)
	case *kmsapi.GenerateDataKeyWithoutPlaintextRequest:
		return v.Use(f, op, *in.KeyId)
	case *kmsapi.GenerateDataKeyPairRequest:
		return v.Use(f, op, *in.KeyId)
	case *kmsapi.GenerateDataKeyPairWithoutPlaintextRequest:
		return v.Use(f, op, *in.KeyId)
	}
	return nil, fmt.Errorf("%w: %s", errUnsupportedOp, op)
}

// use returns the key that a cryptographic operation would use, after checking the algorithm.
func use(v *keyengine.View, f keyengine.Facts, op, id, algorithm string) (any, error) {
	u, err := v.Use(f, op, id)
	if err != nil {
		return nil, err
	}
	if _, err := u.Algorithm(algorithm); err != nil {
		return nil, err
	}
	return u, nil
}

// errUnsupportedOp is returned for requests that the engine alone cannot serve.
var errUnsupportedOp = errors.New("not an operation of the engine")

// call decodes, validates and runs a JSON request, without authorization.
func (fx *fixture) call(r *testRegion, acct, op, body string) (reply any, events []keyengine.Event, err error) {
	operation, ok := kmsapi.Lookup(op)
	if !ok {
		return nil, nil, fmt.Errorf("no operation %q", op)
	}
	in := operation.New()
	if err := in.UnmarshalJSON([]byte(body)); err != nil {
		return nil, nil, err
	}
	if err := kmsapi.Validate(in); err != nil {
		return nil, nil, err
	}
	if c, ok := fx.command(r, op, in); ok {
		d, err := fx.decide(r, acct, c)
		return d.Reply, d.Events, err
	}
	reply, err = read(r.view(), fx.factsAt(r, acct), op, in)
	return reply, nil, err
}

// must runs a request with placeholders expanded and fails the test on error.
func (fx *fixture) must(t tb, region, op, body string) {
	t.Helper()
	if _, _, err := fx.call(fx.byRegion[region], account, op, fx.expand(body)); err != nil {
		t.Fatalf("%s %s: %v", op, body, err)
	}
}

// sendRecord delivers a key record from one Region to another. If secrets is true, it includes the
// key material that the sender believes the receiver lacks.
func (fx *fixture) sendRecord(from, to *testRegion, ref keyengine.Ref, secrets bool) ([]keyengine.Event, error) {
	l, ok := from.view().Family(ref)
	if !ok {
		return nil, fmt.Errorf("%s knows no %s", from.place.Region, ref)
	}
	var carried []keyengine.NewMaterial
	if secrets {
		o := family.Obligation{To: to.place.Region, Kind: family.SendRecord}
		carried = to.rewrap(family.MaterialsToSend(from.place.Region, l, o))
	}
	d, err := fx.decide(to, "", keyengine.ReceiveRecord{Record: l.Record, Certificates: l.Certificates, Materials: carried})
	if err != nil {
		return nil, err
	}
	finish, err := fx.decide(to, "", keyengine.FinishCreate{Ref: ref})
	return append(d.Events, finish.Events...), err
}

// sendStatus delivers a key's replica status from one Region to another.
func (fx *fixture) sendStatus(from, to *testRegion, ref keyengine.Ref) ([]keyengine.Event, error) {
	l, ok := from.view().Family(ref)
	if !ok {
		return nil, fmt.Errorf("%s knows no %s", from.place.Region, ref)
	}
	o := family.Obligation{To: to.place.Region, Kind: family.SendStatus}
	d, err := fx.decide(to, "", keyengine.ReceiveStatus{
		Ref: ref, Status: family.StatusOf(from.place.Region, l),
		Materials: to.rewrap(family.MaterialsToSend(from.place.Region, l, o)),
	})
	return d.Events, err
}

// converge delivers pending key records and statuses until no Region changes.
func (fx *fixture) converge(t tb) {
	t.Helper()
	for range 100 {
		changed := 0
		for _, name := range fx.regions() {
			from := fx.byRegion[name]
			for ref, l := range from.view().Families() {
				for _, o := range family.Obligations(name, l) {
					if fx.byRegion[o.To] == nil {
						continue // the Region is not in the fixture, so the replica stays Creating
					}
					events, err := fx.sendRecord(from, fx.byRegion[o.To], ref, true)
					if err != nil {
						t.Fatal(err)
					}
					changed += len(events)
				}
				if to := family.SendsStatusTo(name, l); to != "" {
					events, err := fx.sendStatus(from, fx.byRegion[to], ref)
					if err != nil {
						t.Fatal(err)
					}
					changed += len(events)
				}
			}
		}
		if changed == 0 {
			return
		}
	}
	t.Fatal("replication did not converge")
}

// runDue runs all scheduled work that is due in a Region and returns the events.
func (fx *fixture) runDue(r *testRegion) ([]keyengine.Event, error) {
	var events []keyengine.Event
	for _, ref := range slices.Collect(r.view().Due(fx.time(r))) {
		d, err := fx.decide(r, "", keyengine.RunDue{Ref: ref, Material: fx.newMaterial(r)})
		if err != nil {
			return nil, err
		}
		events = append(events, d.Events...)
	}
	return events, nil
}

// finishStoreTransitions completes every pending custom key store connect and disconnect. Connects
// fail with the ConnectionErrorCode failure unless it is empty.
func (fx *fixture) finishStoreTransitions(r *testRegion, failure string) ([]keyengine.Event, error) {
	var events []keyengine.Event
	for _, ref := range slices.Collect(r.view().TransitioningStores()) {
		store, _ := r.view().CustomStore(ref)
		d, err := fx.decide(r, "", keyengine.SettleCustomStore{Store: ref, Change: store.Connection.Change, Failure: failure})
		if err != nil {
			return nil, err
		}
		events = append(events, d.Events...)
	}
	return events, nil
}

func (fx *fixture) regions() []string {
	var names []string
	for name := range fx.byRegion {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// expand replaces placeholders such as $k1 with their values, and shorten does the reverse.
func (fx *fixture) expand(text string) string { return fx.replacer(true).Replace(text) }

func (fx *fixture) shorten(text string) string { return fx.replacer(false).Replace(text) }

func (fx *fixture) replacer(expand bool) *strings.Replacer {
	var short []string
	for name := range fx.names {
		short = append(short, name)
	}
	slices.SortFunc(short, func(a, b string) int { // longest first, so that $k12 is matched before $k1
		return len(b) - len(a)
	})
	var pairs []string
	for _, name := range short {
		if expand {
			pairs = append(pairs, name, fx.names[name])
		} else {
			pairs = append(pairs, fx.names[name], name)
		}
	}
	return strings.NewReplacer(pairs...)
}

// check verifies each Region's invariants: the indexes and secrets match the keys, and replaying
// the log reproduces the rows.
func (fx *fixture) check(t tb) {
	t.Helper()
	for _, name := range fx.regions() {
		s := fx.byRegion[name]
		for _, problem := range keyengine.CheckIndexes(s.rows, s.place) {
			t.Errorf("%s: %s", name, problem)
		}
		checkSecrets(t, s)
		checkGrants(t, s)
		checkUses(t, s)
		replayed := new(rows.Memory)
		for _, e := range s.log {
			keyengine.Evolve(replayed, s.place, e)
		}
		if got, want := dump(replayed), dump(s.rows); got != want {
			t.Errorf("%s: replay differs:\n%s\nfrom:\n%s", name, got, want)
		}
	}
}

func checkSecrets(t tb, r *testRegion) {
	t.Helper()
	held := 0
	for ref, id := range r.view().Materials() {
		held++
		if _, _, ok := r.view().Secret(id); !ok {
			t.Errorf("%s: %s holds %v without its secret", r.place.Region, ref, id)
		}
	}
	secrets := 0
	for range r.rows.Scan([]byte("m/"), nil) {
		secrets++
	}
	if held != secrets {
		t.Errorf("%s: %d secrets for %d materials", r.place.Region, secrets, held)
	}
}

// dump formats all rows except secrets, which replaying the log does not restore.
func dump(r rows.Reader) string {
	var b strings.Builder
	for k, v := range r.Scan(nil, nil) {
		if !strings.HasPrefix(string(k), "m/") {
			fmt.Fprintf(&b, "%q %x\n", k, v)
		}
	}
	return b.String()
}

func asJSON(t tb, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
