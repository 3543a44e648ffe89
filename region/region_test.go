package region_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog/memlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

func code(err error) string {
	var apiErr *kmsapi.Error
	if errors.As(err, &apiErr) {
		return apiErr.Code
	}
	return fmt.Sprint(err)
}

func TestFollowerForwardsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		var created kmsapi.CreateKeyResponse
		fx.do(2, "CreateKey", `{"Description":"made through a follower"}`, &created)
		var described kmsapi.DescribeKeyResponse
		fx.do(1, "DescribeKey", fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId), &described)
		if got := *described.KeyMetadata.Description; got != "made through a follower" {
			t.Errorf("description is %q", got)
		}
	})
}

func TestForwardedRequestWithoutOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		out, _, err := fx.call(1, "DisableKey", "", fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId))
		if out != nil || err != nil {
			t.Errorf("DisableKey through a follower: %v, %v", out, err)
		}
	})
}

// A retry with the same SDK invocation ID creates no second key, whatever happened to the first
// attempt.
func TestRetryIsDeduplicated(t *testing.T) {
	for name, outcome := range map[string]memlog.Outcome{
		"reply lost": memlog.LostReply, "entry late": memlog.LateCommit, "entry lost": memlog.LostEntry,
		"refused": memlog.NotLeader, "term changed in between": memlog.NewTerm,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fx := newFixture(t)
				fx.lead(0)
				ctx, cancel := context.WithCancel(t.Context())
				var elections sync.WaitGroup
				elections.Go(func() { fx.keepElecting(ctx, mathrand.New(mathrand.NewPCG(1, 2))) })
				defer elections.Wait()
				defer cancel()
				fx.group.QueueOutcomes(outcome)
				first, _, err := fx.call(1, "CreateKey", "one", `{}`)
				if err != nil {
					t.Fatal(err)
				}
				again, _, err := fx.call(2, "CreateKey", "one", `{}`)
				if err != nil {
					t.Fatal(err)
				}
				if a, b := keyID(t, first), keyID(t, again); a != b {
					t.Errorf("two keys: %s and %s", a, b)
				}
				var keys kmsapi.ListKeysResponse
				fx.do(0, "ListKeys", `{}`, &keys)
				if len(keys.Keys) != 1 {
					t.Errorf("%d keys after one call", len(keys.Keys))
				}
			})
		})
	}
}

// Despite random leader changes and lost responses, every acknowledged request takes effect exactly
// once, and no request takes effect twice.
func TestAcknowledgedRequestsApplyOnce(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fx := newFixture(t)
				fx.lead(0)
				fx.group.FailRandomly(mathrand.New(mathrand.NewPCG(seed, 7)), 0.15)
				ctx, cancel := context.WithCancel(t.Context())
				var elections sync.WaitGroup
				elections.Go(func() { fx.keepElecting(ctx, mathrand.New(mathrand.NewPCG(seed, 3))) })
				var clients sync.WaitGroup
				var mu sync.Mutex
				acknowledged := map[string]string{} // key ID by description
				for c := range 4 {
					clients.Go(func() {
						for i := range 25 {
							name := fmt.Sprintf("%d-%d", c, i)
							out, _, err := fx.call(i%3, "CreateKey", name, fmt.Sprintf(`{"Description":%q}`, name))
							if err == nil {
								mu.Lock()
								acknowledged[name] = keyID(t, out)
								mu.Unlock()
							}
						}
					})
				}
				clients.Wait()
				fx.group.FailRandomly(nil, 0)
				var keys kmsapi.ListKeysResponse
				fx.do(0, "ListKeys", `{"Limit":1000}`, &keys)
				cancel()
				elections.Wait()
				found := map[string]string{}
				for _, k := range keys.Keys {
					var d kmsapi.DescribeKeyResponse
					fx.do(1, "DescribeKey", fmt.Sprintf(`{"KeyId":%q}`, *k.KeyId), &d)
					name := *d.KeyMetadata.Description
					if found[name] != "" {
						t.Errorf("call %s made two keys", name)
					}
					found[name] = *k.KeyId
				}
				for name, id := range acknowledged {
					if found[name] != id {
						t.Errorf("request %s returned key %s, but the stored key is %q", name, id, found[name])
					}
				}
				if len(acknowledged) < 50 {
					t.Errorf("only %d of 100 calls were acknowledged: the test shows little", len(acknowledged))
				}
				t.Logf("%d of 100 calls acknowledged, %d keys", len(acknowledged), len(found))
			})
		})
	}
}

func TestCryptographyOnLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		fx.group.PauseApply(2) // node 3 stops applying the log
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		encrypt := fmt.Sprintf(`{"KeyId":%q,"Plaintext":"aGVsbG8="}`, *created.KeyMetadata.KeyId)

		_, _, err := fx.call(2, "Encrypt", "", encrypt)
		if code(err) != kmsapi.KMSInternalException {
			t.Errorf("Encrypt with a new key on a lagging node returned %v, want KMSInternalException", err)
		}
		fx.group.ResumeApply(2)
		fx.do(2, "Encrypt", encrypt, nil)

		fx.group.PauseApply(2)
		fx.do(0, "DisableKey", fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId), nil)
		if _, _, err := fx.callAt(2, "Encrypt", "eventual", encrypt); err != nil {
			t.Errorf("eventual, from the applied state: %v", err)
		}
		if _, _, err := fx.call(2, "Encrypt", "", encrypt); code(err) != kmsapi.KMSInternalException {
			t.Errorf("Encrypt with a disabled key on a lagging node returned %v, want KMSInternalException", err)
		}
		fx.group.ResumeApply(2)
		if _, _, err := fx.call(2, "Encrypt", "", encrypt); code(err) != kmsapi.DisabledException {
			t.Errorf("after catching up: %v", err)
		}
	})
}

func TestConsistencyLevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		fx.group.PauseApply(2)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		describe := func(level, session string) (*kmsapi.Call, error) {
			op, _ := kmsapi.Lookup("DescribeKey")
			in := op.New()
			body := fmt.Appendf(nil, `{"KeyId":%q}`, *created.KeyMetadata.KeyId)
			if err := in.UnmarshalJSON(body); err != nil {
				t.Fatal(err)
			}
			call := &kmsapi.Call{
				RequestID: "r", Consistency: level, Session: session,
				Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root"},
				Raw:    kmsapi.Raw{Header: map[string][]string{"X-Operation": {"DescribeKey"}}, Body: body},
			}
			_, err := fx.nodes[2].Dispatch(t.Context(), op, call, in)
			return call, err
		}
		if _, err := describe("eventual", ""); code(err) != kmsapi.NotFoundException {
			t.Errorf("eventual on a node that is behind: %v", err)
		}
		if call, err := describe("default", ""); code(err) != kmsapi.KMSInternalException || call.ResponseHeader(region.HeaderUnready) == "" {
			t.Errorf("default on a node that cannot catch up: %v, headers %v", err, call.Reply)
		}
		if _, err := describe("strong", ""); err != nil {
			t.Errorf("strong: %v", err)
		}
		if _, err := describe("eventual", "us-east-1.1.1"); err != nil {
			t.Errorf("eventual with a session that this node has not reached: %v", err)
		}
		if _, err := describe("sometimes", ""); code(err) != kmsapi.ValidationException || !strings.Contains(err.Error(), "bounded=<ms>") {
			t.Errorf("an unknown level: %v", err)
		}
		fx.group.ResumeApply(2)
		if call, err := describe("bounded=60000", ""); err != nil || call.ResponseHeader(region.HeaderSession) != "us-east-1.1.1" {
			t.Errorf("bounded: %v, headers %v", err, call.Reply)
		}
	})
}

func TestWriteWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		if _, _, err := fx.call(0, "CreateKey", "", `{}`); code(err) != kmsapi.KMSInternalException {
			t.Errorf("before there ever was a leader: %v", err)
		}
		fx.lead(0)
		fx.group.Depose()
		if _, _, err := fx.call(0, "CreateKey", "", `{}`); code(err) != kmsapi.KMSInternalException {
			t.Errorf("without a leader: %v", err)
		}
	})
}

// A deposed leader that still believes it leads must not serve stale reads.
func TestDeposedLeaderServesNoStaleReads(t *testing.T) {
	for _, level := range []string{"strong", "bounded=0", "default"} {
		for _, staleClaims := range []int64{1, 2, 1 << 40} {
			t.Run(fmt.Sprint(level, " ", staleClaims), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					fx := newFixture(t)
					fx.lead(0)
					var created kmsapi.CreateKeyResponse
					fx.do(0, "CreateKey", `{}`, &created)
					fx.group.Elect(1)
					fx.group.PauseApply(0)
					fx.do(1, "DisableKey", fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId), nil)
					fx.staleClaims.Store(staleClaims)
					out, _, err := fx.callAt(0, "DescribeKey", level, fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId))
					fx.staleClaims.Store(0)
					var d kmsapi.DescribeKeyResponse
					decode(t, out, &d)
					if err == nil && *d.KeyMetadata.KeyState == kmsapi.KeyStateEnabled {
						t.Errorf("deposed leader returned state %s for a disabled key", *d.KeyMetadata.KeyState)
					}
					fx.group.ResumeApply(0)
				})
			})
		}
	}
}

// A node with a stale alias must not reject a MAC that is valid under the alias's new target.
func TestStaleAliasCausesNoRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		var old, present kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC"}`, &old)
		fx.do(0, "CreateKey", `{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC"}`, &present)
		fx.do(0, "CreateAlias", fmt.Sprintf(`{"AliasName":"alias/x","TargetKeyId":%q}`, *old.KeyMetadata.KeyId), nil)
		fx.do(2, "ListAliases", `{}`, nil) // wait for node 3 to catch up
		fx.group.PauseApply(2)
		fx.do(0, "UpdateAlias", fmt.Sprintf(`{"AliasName":"alias/x","TargetKeyId":%q}`, *present.KeyMetadata.KeyId), nil)
		var mac kmsapi.GenerateMacResponse
		fx.do(0, "GenerateMac", `{"KeyId":"alias/x","MacAlgorithm":"HMAC_SHA_256","Message":"aGVsbG8="}`, &mac)
		verify := fmt.Sprintf(`{"KeyId":"alias/x","MacAlgorithm":"HMAC_SHA_256","Message":"aGVsbG8=","Mac":%q}`, base64.StdEncoding.EncodeToString(mac.Mac))
		if _, _, err := fx.call(2, "VerifyMac", "", verify); code(err) != kmsapi.KMSInternalException {
			t.Errorf("VerifyMac on a lagging node returned %v, want KMSInternalException", err)
		}
		fx.group.ResumeApply(2)
		fx.do(2, "VerifyMac", verify, nil)
	})
}

// A node that has been partitioned from its leader for five seconds rejects cryptographic
// operations, because the key may have been disabled.
func TestPartitionedNodeStopsCryptography(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		encrypt := fmt.Sprintf(`{"KeyId":%q,"Plaintext":"aGVsbG8="}`, *created.KeyMetadata.KeyId)
		fx.do(2, "Encrypt", encrypt, nil)
		fx.down.Store(true)
		if _, _, err := fx.callAt(2, "Encrypt", "eventual", encrypt); err != nil {
			t.Error(err)
		}
		time.Sleep(6 * time.Second)
		_, call, err := fx.callAt(2, "Encrypt", "eventual", encrypt)
		if code(err) != kmsapi.KMSInternalException || fx.nodes[2].Fresh() {
			t.Errorf("Encrypt six seconds into a partition returned %v, want KMSInternalException", err)
		}
		if call.ResponseHeader(region.HeaderUnready) == "" {
			t.Error("response lacks HeaderUnready")
		}
		fx.down.Store(false)
		fx.do(2, "Encrypt", encrypt, nil)
	})
}

// A leader whose wall clock is an hour off still assigns correct dates, starting with its first
// command.
func TestLeaderClockSkewIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, off := range []time.Duration{time.Hour, -time.Hour} {
			fx := newFixture(t, off)
			fx.lead(0)
			var created kmsapi.CreateKeyResponse
			fx.do(0, "CreateKey", `{}`, &created)
			at := time.UnixMilli(int64(*created.KeyMetadata.CreationDate))
			if d := time.Since(at).Abs(); d > time.Minute {
				t.Errorf("leader is %v off: the key's creation date is %v off", off, d)
			}
		}
	})
}

func keyID(t *testing.T, resp any) string {
	t.Helper()
	var created kmsapi.CreateKeyResponse
	if decode(t, resp, &created); created.KeyMetadata == nil {
		t.Fatalf("not a CreateKey response: %v", resp)
	}
	return *created.KeyMetadata.KeyId
}
