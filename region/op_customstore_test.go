package region_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// fakeBackend is an in-memory HSM and XKS backend shared by all nodes of a fixture.
type fakeBackend struct {
	mu         sync.Mutex
	secret     string                  // the only accepted credential; empty accepts any
	keys       map[string]bool         // IDs of the keys that exist
	failure    map[int]keymanager.Kind // injected error, by node
	gates      map[int]chan struct{}   // blocks a node's requests until closed
	plaintexts [][]byte                // plaintexts passed to Encrypt
	uses       []keymanager.Use
	created    int
}

func newFakeBackend() *fakeBackend {
	return &fakeBackend{secret: xksSecret, keys: map[string]bool{"key-1": true, "key-2": true}, failure: map[int]keymanager.Kind{}, gates: map[int]chan struct{}{}}
}

// factory returns Config.KeyManagers for node i, or nil if there is no backend.
func (b *fakeBackend) factory(i int) func(keymanager.Settings) keymanager.Manager {
	if b == nil {
		return nil
	}
	return func(s keymanager.Settings) keymanager.Manager {
		return &fakeManager{fakeBackend: b, node: i, secret: s.Secret + s.Password}
	}
}

func (b *fakeBackend) set(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

// fakeManager is one node's client for the fake key manager backend.
type fakeManager struct {
	*fakeBackend
	node   int
	secret string
}

func (m *fakeManager) respond(ctx context.Context, use keymanager.Use) error {
	m.mu.Lock()
	m.uses = append(m.uses, use)
	failure, gate, known := m.failure[m.node], m.gates[m.node], m.fakeBackend.secret == "" || m.fakeBackend.secret == m.secret
	m.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return keymanager.Errorf(keymanager.TimedOut, "%v", ctx.Err())
		}
	}
	switch {
	case failure != "":
		return keymanager.Errorf(failure, "injected failure")
	case !known:
		return keymanager.Errorf(keymanager.AuthenticationFailed, "wrong secret")
	}
	return nil
}

func (m *fakeManager) Check(ctx context.Context, use keymanager.Use) error {
	return m.respond(ctx, use)
}

func (m *fakeManager) Key(ctx context.Context, use keymanager.Use) error {
	if err := m.respond(ctx, use); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.keys[use.Key] {
		return keymanager.Errorf(keymanager.KeyNotFound, "%s", use.Key)
	}
	return nil
}

func (m *fakeManager) NewKey(ctx context.Context) (string, error) {
	if err := m.respond(ctx, keymanager.Use{}); err != nil {
		return "", err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.created++
	id := fmt.Sprint("made-", m.created)
	m.keys[id] = true
	return id, nil
}

func (m *fakeManager) DeleteKey(ctx context.Context, id string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.keys, id)
	return nil
}

// fakeCiphertext concatenates the key ID, AAD and plaintext, so that tests can inspect them.
func fakeCiphertext(use keymanager.Use, plaintext, aad []byte) []byte {
	return append(fmt.Appendf(nil, "%s|%x|", use.Key, aad), plaintext...)
}

func (m *fakeManager) Encrypt(ctx context.Context, use keymanager.Use, plaintext, aad []byte) ([]byte, error) {
	if err := m.Key(ctx, use); err != nil {
		return nil, err
	}
	m.set(func() { m.plaintexts = append(m.plaintexts, bytes.Clone(plaintext)) })
	return fakeCiphertext(use, plaintext, aad), nil
}

func (m *fakeManager) Decrypt(ctx context.Context, use keymanager.Use, sealed, aad []byte) ([]byte, error) {
	if err := m.Key(ctx, use); err != nil {
		return nil, err
	}
	plaintext, ok := bytes.CutPrefix(sealed, fakeCiphertext(use, nil, aad))
	if !ok {
		return nil, keymanager.Errorf(keymanager.InvalidCiphertext, "key ID or AAD mismatch")
	}
	return plaintext, nil
}

func (m *fakeManager) Random(ctx context.Context, n int) ([]byte, error) {
	b := make([]byte, n)
	_, err := rand.Read(b)
	return b, errors.Join(err, m.respond(ctx, keymanager.Use{}))
}

func (m *fakeManager) Close() error { return nil }

const (
	xksSecret = "0123456789012345678901234567890123456789012="
	xksStore  = `{"CustomKeyStoreName":"xks","CustomKeyStoreType":"EXTERNAL_KEY_STORE","XksProxyConnectivity":"PUBLIC_ENDPOINT",
		"XksProxyUriEndpoint":"https://xks.example.com","XksProxyUriPath":"/kms/xks/v1",
		"XksProxyAuthenticationCredential":{"AccessKeyId":"ABCDEFGHIJKLMNOPQRST","RawSecretAccessKey":"` + xksSecret + `"}}`
	hsmStore = `{"CustomKeyStoreName":"hsm","CloudHsmClusterId":"cluster-2abcdefghij","KeyStorePassword":"a password of kmsuser","TrustAnchorCertificate":"cert"}`
)

func jsonOf(t testing.TB, in any) string {
	t.Helper()
	b, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// newStoreFixture returns a fixture with fake key managers and node 0 as the leader.
func newStoreFixture(t testing.TB) (*fixture, *fakeBackend) {
	return newStoreFixtureWithLogger(t, slog.New(slog.DiscardHandler))
}

func newStoreFixtureWithLogger(t testing.TB, logger *slog.Logger) (*fixture, *fakeBackend) {
	ms := newFakeBackend()
	fx := newFixtureWith(t, fixtureConfig{place: place, regions: []string{place.Region}, logger: logger, managers: ms, supportedLevel: newestLevel})
	fx.lead(0)
	until(t.Context(), func() bool { return fx.nodes[0].Level() == keyengine.FeatureLevel })
	return fx, ms
}

func newestLevel(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil }

// store creates and connects a custom key store, and returns its ID.
func (fx *fixture) store(body string) (id string) {
	fx.t.Helper()
	var created kmsapi.CreateCustomKeyStoreResponse
	fx.do(0, "CreateCustomKeyStore", body, &created)
	fx.do(0, "ConnectCustomKeyStore", input("CustomKeyStoreId", *created.CustomKeyStoreId), nil)
	fx.awaitStoreState(*created.CustomKeyStoreId, "CONNECTED")
	return *created.CustomKeyStoreId
}

// awaitStoreState waits until every node reports the given connection state for a custom key store.
func (fx *fixture) awaitStoreState(id, state string) {
	fx.t.Helper()
	for i := range fx.nodes {
		until(fx.t.Context(), func() bool { return fx.connection(i, id) == state })
	}
}

func (fx *fixture) connection(node int, id string) string {
	fx.t.Helper()
	var out kmsapi.DescribeCustomKeyStoresResponse
	fx.do(node, "DescribeCustomKeyStores", input("CustomKeyStoreId", id), &out)
	s := string(*out.CustomKeyStores[0].ConnectionState)
	if code := out.CustomKeyStores[0].ConnectionErrorCode; code != nil {
		s += " " + string(*code)
	}
	return s
}

// externalKey creates a KMS key in an external key store and returns its ID.
func (fx *fixture) externalKey(store, id string) string {
	fx.t.Helper()
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", input("Origin", "EXTERNAL_KEY_STORE", "CustomKeyStoreId", store, "XksKeyId", id), &created)
	return *created.KeyMetadata.KeyId
}

// code sends a request and returns its API error code, or "" on success.
func (fx *fixture) code(node int, operation, body string) string {
	fx.t.Helper()
	_, _, err := fx.call(node, operation, "", body)
	var apiErr *kmsapi.Error
	if err != nil && !errors.As(err, &apiErr) {
		fx.t.Fatalf("%s returned %v, want success or an API error", operation, err)
	}
	if apiErr == nil {
		return ""
	}
	return apiErr.Code
}

// As in AWS, the XKS proxy receives the role's ARN when the caller is a role session.
func TestExternalKeyStoreReceivesRoleARN(t *testing.T) {
	fx, ms := newStoreFixture(t)
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", input(
		"Origin", "EXTERNAL_KEY_STORE", "CustomKeyStoreId", fx.store(xksStore), "XksKeyId", "key-1",
		"Policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}]}`,
	), &created)
	const account, role, session = "000000000000", "arn:aws:iam::000000000000:role/shop/till", "arn:aws:sts::000000000000:assumed-role/till/today"
	_, err := fx.dispatch(t.Context(), 0, "Encrypt", &kmsapi.Call{
		RequestID: "r", Caller: kmsapi.Principal{Account: account, ARN: session, AccessKeyID: "ASIA"},
		Identity: &identity.Caller{Attrs: policy.Principal{Kind: policy.RoleSession, Account: account, ARN: session, Role: role}},
		Raw:      kmsapi.Raw{Header: map[string][]string{"X-Operation": {"Encrypt"}}, Body: []byte(input("KeyId", *created.KeyMetadata.KeyId, "Plaintext", "YQ=="))},
	})
	if err != nil {
		t.Fatal(err)
	}
	ms.set(func() {
		if last := ms.uses[len(ms.uses)-1]; last.Caller != role {
			t.Errorf("external key manager received caller %s, want the role ARN", last.Caller)
		}
	})
}

// TestExternalKeyStore checks double encryption: the Region encrypts first, then the external key
// manager, and decryption needs both.
func TestExternalKeyStore(t *testing.T) {
	fx, ms := newStoreFixture(t)
	store := fx.store(xksStore)
	key := fx.externalKey(store, "key-1")

	var sealed kmsapi.EncryptResponse
	fx.do(1, "Encrypt", `{"KeyId":"`+key+`","Plaintext":"YXR0YWNrIGF0IGRhd24=","EncryptionContext":{"b":"2","a":"1"}}`, &sealed)
	ms.set(func() {
		last := ms.uses[len(ms.uses)-1]
		if len(ms.plaintexts) != 1 || bytes.Contains(ms.plaintexts[0], []byte("attack")) {
			t.Errorf("the external key manager saw %q", ms.plaintexts)
		}
		if last.Operation != "Encrypt" {
			t.Errorf("operation at the key manager = %q, want Encrypt", last.Operation)
		}
		if last.Key != "key-1" {
			t.Errorf("external key = %q, want key-1", last.Key)
		}
		if last.KeyARN != *sealed.KeyId {
			t.Errorf("key ARN at the key manager = %q, want %q", last.KeyARN, *sealed.KeyId)
		}
		if last.Caller == "" {
			t.Error("the key manager received no caller")
		}
		if last.RequestID == "" {
			t.Error("the key manager received no request ID")
		}
	})
	if !bytes.Contains(sealed.CiphertextBlob, fakeCiphertext(keymanager.Use{Key: "key-1"}, nil, []byte("a=1,b=2"))) {
		t.Errorf("the encryption context did not reach the key manager: %q", sealed.CiphertextBlob)
	}
	var opened kmsapi.DecryptResponse
	fx.do(2, "Decrypt", jsonOf(t, &kmsapi.DecryptRequest{CiphertextBlob: sealed.CiphertextBlob, EncryptionContext: map[string]string{"a": "1", "b": "2"}}), &opened)
	if string(opened.Plaintext) != "attack at dawn" || opened.KeyMaterialId != nil {
		t.Errorf("opened: %+v", opened)
	}
	if got := fx.code(2, "Decrypt", jsonOf(t, &kmsapi.DecryptRequest{CiphertextBlob: sealed.CiphertextBlob})); got != kmsapi.KMSInvalidStateException {
		t.Errorf("without the context: %s", got)
	}

	// The inner ciphertext, which the key manager sees, must not decrypt on its own.
	bare := bytes.Clone(sealed.CiphertextBlob)
	bare[3] = 1
	bare = bytes.Replace(bare, fakeCiphertext(keymanager.Use{Key: "key-1"}, nil, []byte("a=1,b=2")), nil, 1)
	forged := &kmsapi.DecryptRequest{CiphertextBlob: bare, EncryptionContext: map[string]string{"a": "1", "b": "2"}}
	if got := fx.code(2, "Decrypt", jsonOf(t, forged)); got != kmsapi.InvalidCiphertextException {
		t.Errorf("the inner ciphertext alone: %s", got)
	}

	for _, op := range []string{"GenerateDataKey", "GenerateDataKeyWithoutPlaintext"} {
		if got := fx.code(1, op, input("KeyId", key, "KeySpec", "AES_256")); got != "" {
			t.Errorf("%s returned %s, want success", op, got)
		}
	}
	if got := fx.code(1, "GenerateRandom", `{"NumberOfBytes":8,"CustomKeyStoreId":"`+store+`"}`); got != kmsapi.UnsupportedOperationException {
		t.Errorf("GenerateRandom: %s", got)
	}
}

func TestUpdateStoreChecksCredential(t *testing.T) {
	fx, _ := newStoreFixture(t)
	store := fx.store(xksStore)
	update := func(secret string) string {
		return fx.code(0, "UpdateCustomKeyStore", `{"CustomKeyStoreId":"`+store+`","XksProxyAuthenticationCredential":
			{"AccessKeyId":"ABCDEFGHIJKLMNOPQRST","RawSecretAccessKey":"`+secret+`"}}`)
	}
	if got, want := update("9"+xksSecret[1:]), "XksProxyIncorrectAuthenticationCredentialException"; got != want {
		t.Errorf("an update with a wrong credential returned %q, want %s", got, want)
	}
	if got := update(xksSecret); got != "" {
		t.Errorf("an update with the right credential returned %s", got)
	}
}

// TestHSMKeyStore checks that the HSM key is created and deleted together with its KMS key.
func TestHSMKeyStore(t *testing.T) {
	fx, ms := newStoreFixture(t)
	ms.set(func() { ms.secret = "a password of kmsuser" })
	var first, again kmsapi.CreateCustomKeyStoreResponse
	fx.do(0, "CreateCustomKeyStore", hsmStore, &first)
	fx.do(0, "CreateCustomKeyStore", hsmStore, &again)
	store := fx.store(hsmStore)
	if *first.CustomKeyStoreId != store || *again.CustomKeyStoreId != store {
		t.Errorf("the same request made the stores %s, %s and %s", *first.CustomKeyStoreId, *again.CustomKeyStoreId, store)
	}
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", input("Origin", "AWS_CLOUDHSM", "CustomKeyStoreId", store), &created)
	key := *created.KeyMetadata.KeyId
	if got := created.KeyMetadata; got.CurrentKeyMaterialId != nil || *got.CloudHsmClusterId != "cluster-2abcdefghij" || *got.KeyState != kmsapi.KeyStateEnabled {
		t.Errorf("created: %+v", got)
	}

	var sealed kmsapi.EncryptResponse
	fx.do(1, "Encrypt", `{"KeyId":"`+key+`","Plaintext":"YXR0YWNrIGF0IGRhd24="}`, &sealed)
	var opened kmsapi.DecryptResponse
	fx.do(2, "Decrypt", jsonOf(t, &kmsapi.DecryptRequest{CiphertextBlob: sealed.CiphertextBlob}), &opened)
	if string(opened.Plaintext) != "attack at dawn" {
		t.Errorf("opened: %q", opened.Plaintext)
	}
	wrong := &kmsapi.DecryptRequest{CiphertextBlob: sealed.CiphertextBlob, EncryptionContext: map[string]string{"a": "1"}}
	if got := fx.code(2, "Decrypt", jsonOf(t, wrong)); got != kmsapi.InvalidCiphertextException {
		t.Errorf("with another context: %s", got)
	}
	if got := fx.code(1, "GenerateRandom", `{"NumberOfBytes":8,"CustomKeyStoreId":"`+store+`"}`); got != "" {
		t.Errorf("GenerateRandom: %s", got)
	}

	fx.do(0, "ScheduleKeyDeletion", `{"KeyId":"`+key+`","PendingWindowInDays":7}`, nil)
	if err := fx.nodes[0].AdvanceClock(t.Context(), 8*24*60*60*1000); err != nil {
		t.Fatal(err)
	}
	until(t.Context(), func() (gone bool) {
		ms.set(func() { gone = !ms.keys["made-1"] })
		return gone
	})
	if t.Context().Err() != nil {
		t.Error("the HSM key was not deleted")
	}
}

// If the leader is replaced while connecting a custom key store, the next leader finishes the job.
func TestNewLeaderFinishesStoreConnection(t *testing.T) {
	fx, ms := newStoreFixture(t)
	var created kmsapi.CreateCustomKeyStoreResponse
	fx.do(0, "CreateCustomKeyStore", xksStore, &created)
	never := make(chan struct{})
	defer close(never)
	ms.set(func() { ms.gates[0] = never })
	fx.do(0, "ConnectCustomKeyStore", input("CustomKeyStoreId", *created.CustomKeyStoreId), nil)
	if got := fx.connection(1, *created.CustomKeyStoreId); got != "CONNECTING" {
		t.Errorf("while its leader connects it, the store is %s", got)
	}
	fx.lead(1)
	fx.awaitStoreState(*created.CustomKeyStoreId, "CONNECTED")
}

// A failed connection leaves the custom key store in state FAILED, with an error code, on every
// node.
func TestConnectionFails(t *testing.T) {
	fx, ms := newStoreFixture(t)
	var created kmsapi.CreateCustomKeyStoreResponse
	fx.do(0, "CreateCustomKeyStore", xksStore, &created)
	id := input("CustomKeyStoreId", *created.CustomKeyStoreId)
	ms.set(func() { ms.secret = "another" })
	fx.do(0, "ConnectCustomKeyStore", id, nil)
	fx.awaitStoreState(*created.CustomKeyStoreId, "FAILED INVALID_CREDENTIALS")
	if got := fx.code(1, "ConnectCustomKeyStore", id); got != kmsapi.CustomKeyStoreInvalidStateException {
		t.Errorf("connecting a store that failed: %q", got)
	}
	fx.do(0, "DisconnectCustomKeyStore", id, nil)
	fx.awaitStoreState(*created.CustomKeyStoreId, "DISCONNECTED")
}

// A hung key manager must not block mutations or requests for other keys.
func TestHangingKeyManager(t *testing.T) {
	fx, ms := newStoreFixture(t)
	store := fx.store(xksStore)
	key := fx.externalKey(store, "key-1")
	var ordinary kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{}`, &ordinary)

	gate := make(chan struct{})
	ms.set(func() { ms.gates[0] = gate })
	results := make(chan error)
	for range 8 {
		go func() {
			_, _, err := fx.call(0, "Encrypt", "", `{"KeyId":"`+key+`","Plaintext":"AA=="}`)
			results <- err
		}()
	}
	go func() {
		_, _, err := fx.call(0, "CreateKey", "", input("Origin", "EXTERNAL_KEY_STORE", "CustomKeyStoreId", store, "XksKeyId", "key-2"))
		results <- err
	}()
	for range 3 { // these would hang if they waited for the key manager
		fx.do(0, "Encrypt", `{"KeyId":"`+*ordinary.KeyMetadata.KeyId+`","Plaintext":"AA=="}`, nil)
		fx.do(0, "CreateKey", `{}`, nil)
	}
	close(gate)
	for range 9 {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
}

// A node allows 450 concurrent requests to a key manager and throttles the rest.
func TestKeyManagerConcurrencyLimit(t *testing.T) {
	fx, ms := newStoreFixture(t)
	encrypt := `{"KeyId":"` + fx.externalKey(fx.store(xksStore), "key-1") + `","Plaintext":"AA=="}`
	gate := make(chan struct{})
	ms.set(func() { ms.gates[0] = gate })
	results := make(chan error)
	const most, beyond = 450, 10
	for range most + beyond {
		go func() {
			_, _, err := fx.call(0, "Encrypt", "", encrypt)
			results <- err
		}()
	}
	for range beyond { // only the throttled requests can return before the gate opens
		var apiErr *kmsapi.Error
		if err := <-results; !errors.As(err, &apiErr) || apiErr.Code != kmsapi.ThrottlingException {
			t.Errorf("with %d requests in flight: got %v, want ThrottlingException", most, err)
		}
	}
	close(gate)
	for range most {
		<-results
	}
}

// A node that cannot reach the key manager forwards the request to the leader.
func TestUnreachableKeyManagerForwardsToLeader(t *testing.T) {
	fx, ms := newStoreFixture(t)
	key := fx.externalKey(fx.store(xksStore), "key-1")
	encrypt := `{"KeyId":"` + key + `","Plaintext":"AA=="}`
	ms.set(func() { ms.failure[1] = keymanager.Unreachable })
	if got := fx.code(1, "Encrypt", encrypt); got != "" {
		t.Errorf("node that cannot reach the key manager returned %s", got)
	}
	ms.set(func() { ms.failure[0] = keymanager.Unreachable })
	for node, want := range []string{kmsapi.KMSInvalidStateException, kmsapi.KMSInvalidStateException, ""} {
		if got := fx.code(node, "Encrypt", encrypt); got != want {
			t.Errorf("node %d, with nodes 1 and 2 unable to reach the key manager: got %q, want %q", node+1, got, want)
		}
	}
}

// Nodes health-check their key managers periodically, even when idle, and log each change in
// health. The custom key store stays connected throughout.
func TestKeyManagerHealthChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		fx, ms := newStoreFixtureWithLogger(t, slog.New(slog.NewTextHandler(&got, nil)))
		store := fx.store(xksStore)
		fx.do(0, "Encrypt", `{"KeyId":"`+fx.externalKey(store, "key-1")+`","Plaintext":"AA=="}`, nil)
		for _, tt := range []struct {
			failure  keymanager.Kind
			passes   time.Duration
			wantText string
		}{{keymanager.Unreachable, 7 * time.Minute, "is unhealthy"}, {"", 4 * time.Minute, "has recovered"}} {
			synctest.Wait()
			ms.set(func() { ms.failure[0] = tt.failure })
			got.Reset()
			time.Sleep(tt.passes)
			synctest.Wait()
			if got := got.String(); strings.Count(got, "key manager") != 1 || !strings.Contains(got, tt.wantText) {
				t.Errorf("after %v with failure %q, log is %q, want one %q", tt.passes, tt.failure, got, tt.wantText)
			}
		}
		if got := fx.connection(0, store); got != "CONNECTED" {
			t.Errorf("the store is %s", got)
		}
	})
}

// Custom key store credentials must never appear in the log in plaintext.
func TestCredentialIsWrapped(t *testing.T) {
	ms := newFakeBackend()
	var mu sync.Mutex
	var seen [][]byte
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler), managers: ms, supportedLevel: newestLevel,
		wrap: func(l eventlog.Log) eventlog.Log {
			return &spyLog{l, func(entry []byte) { mu.Lock(); seen = append(seen, bytes.Clone(entry)); mu.Unlock() }}
		},
	})
	fx.lead(0)
	until(t.Context(), func() bool { return fx.nodes[0].Level() == keyengine.FeatureLevel })
	id := fx.store(xksStore)
	fx.do(0, "UpdateCustomKeyStore", `{"CustomKeyStoreId":"`+id+`","XksProxyAuthenticationCredential":{"AccessKeyId":"ABCDEFGHIJKLMNOPQRST","RawSecretAccessKey":"`+xksSecret+`"}}`, nil)
	mu.Lock()
	defer mu.Unlock()
	for _, entry := range seen {
		if bytes.Contains(entry, []byte(xksSecret)) || bytes.Contains(entry, []byte("ABCDEFGHIJKLMNOPQRST")) {
			t.Errorf("log entry contains a plaintext credential: %q", entry)
		}
	}
	if len(seen) < 4 {
		t.Errorf("the test saw %d entries", len(seen))
	}
}

// spyLog passes every appended log entry to a callback.
type spyLog struct {
	eventlog.Log
	onAppend func(entry []byte)
}

func (l *spyLog) Append(ctx context.Context, entry []byte) (eventlog.Position, error) {
	l.onAppend(entry)
	return l.Log.Append(ctx, entry)
}

// secretlessLog drops the key material from every entry, as a restore does if no key ring decrypts it.
type secretlessLog struct{ eventlog.Log }

func (l secretlessLog) Append(ctx context.Context, entry []byte) (eventlog.Position, error) {
	encoded, _, err := codec.SplitEntry(entry)
	if err != nil {
		return eventlog.Position{}, err
	}
	record, err := codec.DecodeRecord(encoded)
	if err != nil {
		return eventlog.Position{}, err
	}
	return l.Log.Append(ctx, codec.EncodeEntry(record, nil))
}

func TestStoreWithLostCredentialIsListed(t *testing.T) {
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler), managers: newFakeBackend(),
		supportedLevel: newestLevel, wrap: func(l eventlog.Log) eventlog.Log { return secretlessLog{l} },
	})
	fx.lead(0)
	until(t.Context(), func() bool { return fx.nodes[0].Level() == keyengine.FeatureLevel })
	fx.do(0, "CreateCustomKeyStore", xksStore, nil)
	var listed kmsapi.DescribeCustomKeyStoresResponse
	fx.do(0, "DescribeCustomKeyStores", `{}`, &listed)
	if len(listed.CustomKeyStores) != 1 || listed.CustomKeyStores[0].XksProxyConfiguration.AccessKeyId != nil {
		t.Errorf("got %s, want one store without an access key ID", jsonOf(t, &listed))
	}
}
