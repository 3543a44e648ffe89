package region_test

import (
	"bytes"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// recordingStore records which rows are read from a Store.
type recordingStore struct {
	region.Store
	*readLog
}

type readLog struct {
	mu   sync.Mutex
	rows [][]byte
}

func (l *readLog) add(row []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rows = append(l.rows, bytes.Clone(row))
}

// take returns and clears the recorded row keys.
func (l *readLog) take() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.rows
	l.rows = nil
	return list
}

func (s recordingStore) Get(key []byte) ([]byte, bool) {
	return recordingReader{s.Store, s.readLog}.Get(key)
}

func (s recordingStore) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return recordingReader{s.Store, s.readLog}.Scan(prefix, after)
}

func (s recordingStore) View(f func(rows.Reader)) {
	s.Store.View(func(r rows.Reader) { f(recordingReader{r, s.readLog}) })
}

type recordingReader struct {
	rows.Reader
	*readLog
}

func (r recordingReader) Get(key []byte) ([]byte, bool) {
	r.add(key)
	return r.Reader.Get(key)
}

// Scan records the prefix, because a scan also depends on the absence of rows.
func (r recordingReader) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	r.add(prefix)
	return r.Reader.Scan(prefix, after)
}

// Under a read lease, a request waits only for writes to its declared subjects (keys and aliases).
// It must therefore read no row outside those subjects.
func TestRequestsReadOnlyTheirSubjects(t *testing.T) {
	var read readLog
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
		reads: func(i int, s region.Store) region.Store {
			if i == 1 {
				return recordingStore{s, &read}
			}
			return s
		},
	})
	fx.lead(0)
	const alias = "alias/orders"
	symmetric, other := fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt), fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt)
	signing, mac := fx.key("ECC_NIST_P256", keyspec.SignVerify), fx.key("HMAC_256", keyspec.MAC)
	fx.do(0, "CreateAlias", input("AliasName", alias, "TargetKeyId", symmetric), nil)
	var grant kmsapi.CreateGrantResponse
	fx.do(0, "CreateGrant", input("KeyId", symmetric, "GranteePrincipal", "arn:aws:iam::000000000000:user/alice", "Operations", []string{"Encrypt", "DescribeKey"}), &grant)
	var sealed kmsapi.EncryptResponse
	fx.do(0, "Encrypt", input("KeyId", symmetric, "Plaintext", []byte("x")), &sealed)
	fx.syncNodes()

	alice := kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:user/alice", AccessKeyID: "alice"}
	message := []byte("x")
	for _, c := range []struct{ operation, in string }{
		{"Encrypt", input("KeyId", symmetric, "Plaintext", message)},
		{"Encrypt", input("KeyId", alias, "Plaintext", message)},
		{"Encrypt", input("KeyId", "arn:aws:kms:us-east-1:000000000000:"+alias, "Plaintext", message)},
		{"Encrypt", input("KeyId", "arn:aws:kms:us-east-1:000000000000:key/"+symmetric, "Plaintext", message)},
		{"Encrypt", input("KeyId", symmetric, "Plaintext", message, "GrantTokens", []string{*grant.GrantToken})},
		{"Encrypt", input("KeyId", "alias/nothing", "Plaintext", message)},
		{"Decrypt", input("CiphertextBlob", sealed.CiphertextBlob)},
		{"Decrypt", input("CiphertextBlob", sealed.CiphertextBlob, "KeyId", alias)},
		{"ReEncrypt", input("CiphertextBlob", sealed.CiphertextBlob, "DestinationKeyId", other)},
		{"ReEncrypt", input("CiphertextBlob", sealed.CiphertextBlob, "SourceKeyId", alias, "DestinationKeyId", other)},
		{"GenerateDataKey", input("KeyId", alias, "KeySpec", "AES_256")},
		{"GenerateDataKeyPairWithoutPlaintext", input("KeyId", alias, "KeyPairSpec", "ECC_NIST_P256")},
		{"Sign", input("KeyId", signing, "Message", message, "SigningAlgorithm", "ECDSA_SHA_256")},
		{"GenerateMac", input("KeyId", mac, "Message", message, "MacAlgorithm", "HMAC_SHA_256")},
		{"GenerateRandom", input("NumberOfBytes", 8)},
		{"GetPublicKey", input("KeyId", signing)},
		{"DescribeKey", input("KeyId", alias)},
		{"GetKeyPolicy", input("KeyId", symmetric)},
		{"ListKeyPolicies", input("KeyId", symmetric)},
		{"GetKeyRotationStatus", input("KeyId", symmetric)},
		{"ListKeyRotations", input("KeyId", symmetric)},
		{"ListResourceTags", input("KeyId", symmetric)},
		{"ListGrants", input("KeyId", symmetric)},
		{"ListGrants", input("KeyId", symmetric, "GranteePrincipal", alice.ARN)},
		{"ListRetirableGrants", input("RetiringPrincipal", alice.ARN)},
		{"ListAliases", input("KeyId", symmetric)},
		{"ListAliases", input()},
		{"ListKeys", input()},
		{"GetKeyLastUsage", input("KeyId", symmetric)},
	} {
		op, _ := kmsapi.Lookup(c.operation)
		in := op.New()
		if err := in.UnmarshalJSON([]byte(c.in)); err != nil {
			t.Fatal(err)
		}
		for _, caller := range []kmsapi.Principal{alice, {Account: alice.Account, ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test"}} {
			call := &kmsapi.Call{RequestID: "r", Caller: caller}
			subjects, all := fx.nodes[1].Subjects(op, call, in)
			fx.nodes[1].OnApply(nil, nil, 0, true) // clear the caches, so that every read reaches the store
			read.take()
			_, err := fx.nodes[1].Dispatch(t.Context(), op, call, in)
			rowsRead := read.take()
			if len(rowsRead) == 0 && c.operation != "GenerateRandom" {
				t.Errorf("%s %s reads nothing: %v", c.operation, c.in, err)
			}
			for _, row := range rowsRead {
				if s, every := keyengine.SubjectOfRow(row); s != "" && !every && !all && !slices.Contains(subjects, s) {
					t.Errorf("%s %s by %s reads row %s outside its subjects %q", c.operation, c.in, caller.ARN, row, subjects)
				}
			}
		}
	}
}

// Common mutations must change only rows of their own keys and aliases, so that reads of other keys
// need not wait for them.
func TestCommandsChangeOnlyTheirSubjects(t *testing.T) {
	var mu sync.Mutex
	var changed []string
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
		applied: func(i int, c statedb.Change) {
			mu.Lock()
			defer mu.Unlock()
			for _, row := range c.Keys {
				if _, all := keyengine.SubjectOfRow(row); all && i == 0 {
					changed = append(changed, string(row))
				}
			}
		},
	})
	fx.lead(0)
	key := fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt) // an account's first key is excluded from the check
	for _, c := range []struct{ operation, in string }{
		{"CreateKey", input()},
		{"CreateAlias", input("AliasName", "alias/a", "TargetKeyId", key)},
		{"RotateKeyOnDemand", input("KeyId", key)},
		{"CreateGrant", input("KeyId", key, "GranteePrincipal", "arn:aws:iam::000000000000:root", "Operations", []string{"Encrypt"})},
		{"TagResource", input("KeyId", key, "Tags", []map[string]string{{"TagKey": "a", "TagValue": "b"}})},
		{"DisableKey", input("KeyId", key)},
		{"DeleteAlias", input("AliasName", "alias/a")},
		{"ScheduleKeyDeletion", input("KeyId", key)},
	} {
		mu.Lock()
		changed = nil
		mu.Unlock()
		fx.do(0, c.operation, c.in, nil)
		mu.Lock()
		if len(changed) > 0 {
			t.Errorf("%s changes rows that would block every read: %q", c.operation, changed)
		}
		mu.Unlock()
	}
}
