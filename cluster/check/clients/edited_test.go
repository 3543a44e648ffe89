package clients_test

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// An editedCase edits a correct recording, usually its last request.
type editedCase struct {
	use  func(server)
	edit func(*history.History)
	// want is a regular expression for the output of `meridian check`. It has the word "unjudged" if the edit is legal.
	want string
}

// runEdited checks that each unedited recording passes, and that the verdicts on the edited one match.
func runEdited(t *testing.T, setup setup, cases map[string]editedCase) {
	t.Parallel()
	setup.regions = []string{east, west}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			var text []byte
			synctest.Test(t, func(t *testing.T) {
				s := setup.start(t)
				text = s.recording(func() { tc.use(s) })
			})
			mustAccept(t, text)
			h, err := history.Read(bytes.NewReader(text))
			kmstest.OK(t, err)
			if tc.edit != nil {
				tc.edit(h)
			}
			verdicts := ofResponses(h)
			output := fmt.Sprintln(verdicts) + clients.Summary(verdicts)
			wantsViolation := !strings.Contains(tc.want, "unjudged")
			matches := regexp.MustCompile(tc.want).MatchString(output)
			if !matches || strings.Contains(output, "VIOLATED") != wantsViolation {
				t.Errorf("got\n%s\nwant %q for an edit of\n%s", output, tc.want, text)
			}
		})
	}
}

func (s server) create(in input) (key string, named input) {
	key = s.ok(east, "CreateKey", in)("KeyMetadata.KeyId")
	return key, input{"KeyId": key}
}

func arnOf(key string) string {
	return "arn:aws:kms:" + east + ":" + history.DefaultAccount + ":key/" + key
}

func (s server) encrypt(code, key string) (blob string) {
	s.t.Helper()
	return s.want(code, east, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})("CiphertextBlob")
}

func showLast(state string) func(*history.History) {
	return editLast(func(e *history.Entry) { e.Response.State = state })
}

// repeatResponse gives the last request the response of the first successful one with the same operation.
func repeatResponse(h *history.History) {
	last := &h.Entries[len(h.Entries)-1]
	i := slices.IndexFunc(h.Entries, func(e history.Entry) bool {
		return e.Operation == last.Operation && e.Outcome == history.OK
	})
	last.Outcome = history.OK
	last.Code = ""
	last.Response = h.Entries[i].Response
}

// advanceBy changes the length of the last advance of the clock.
func advanceBy(d time.Duration) func(*history.History) {
	return func(h *history.History) {
		for i, m := range slices.Backward(h.Marks) {
			if m.Kind == history.KindClock {
				h.Marks[i].By = d
				return
			}
		}
	}
}

func both(first, second func(*history.History)) func(*history.History) {
	return func(h *history.History) {
		first(h)
		second(h)
	}
}

// editAt returns an edit of the request that is n from the end.
func editAt(n int, edit func(*history.Entry)) func(*history.History) {
	return func(h *history.History) { edit(&h.Entries[len(h.Entries)-n]) }
}

func TestScheduledWorkIsOnTime(t *testing.T) {
	sizetest.Slow(t)
	schedule := func(s server, region, key string, days int) {
		s.ok(region, "ScheduleKeyDeletion", input{"KeyId": key, "PendingWindowInDays": days})
	}
	importUntil := func(s server, key string, d time.Duration) {
		in := s.importInput(east, key)
		in["ExpirationModel"] = "KEY_MATERIAL_EXPIRES"
		in["ValidTo"] = time.Now().Add(d).Unix()
		s.ok(east, "ImportKeyMaterial", in)
	}
	rotateEvery := func(s server, key string, days int) {
		s.ok(east, "EnableKeyRotation", input{"KeyId": key, "RotationPeriodInDays": days})
	}
	pendingFor8Days := func(s server) {
		key, in := s.create(input{})
		schedule(s, east, key, 30)
		s.advance(8 * day)
		s.ok(east, "DescribeKey", in)
	}
	newMaterial := editLast(func(e *history.Entry) { e.Response.Material = "another" })
	runEdited(t, setup{}, map[string]editedCase{
		"a canceled deletion": {
			func(s server) {
				key, in := s.create(input{})
				schedule(s, east, key, 7)
				s.ok(east, "CancelKeyDeletion", in)
				schedule(s, east, key, 30)
				s.advance(8 * day)
				s.ok(east, "DescribeKey", in)
			}, failLast(kmsapi.NotFoundException),
			`deleted early: .* due on 2000-01-31 .* clock showed 2000-01-09 .*\(lines 5, \d+\)`,
		},
		"the alias of a key whose deletion was canceled": {func(s server) {
			key, in := s.create(input{})
			s.ok(east, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			schedule(s, east, key, 7)
			s.ok(east, "CancelKeyDeletion", in)
			s.advance(8 * day)
			s.ok(east, "DescribeKey", input{"KeyId": "alias/a"})
		}, failLast(kmsapi.NotFoundException), "alias alias/a"},
		"a primary's waiting period that overlaps its replica's": {func(s server) {
			key, in := s.create(input{"MultiRegion": true})
			s.replicate(key)
			schedule(s, east, key, 7)
			schedule(s, west, key, 7)
			s.advance(8 * day)
			s.ok(east, "DescribeKey", in)
		}, failLast(kmsapi.NotFoundException), "deleted early: .*14 days after"},
		"a late deletion": {pendingFor8Days, advanceBy(30 * day), "was not deleted in time: .* due on 2000-01-31"},
		"a deletion after an advance that failed": {pendingFor8Days, both(advanceBy(30*day), func(h *history.History) {
			for i := range h.Marks {
				h.Marks[i].Failed = h.Marks[i].Ends != 0
			}
		}), "converged +unjudged"},
		"a deletion after an advance during a fault": {func(s server) {
			kmstest.OK(s.t, s.AddFaults(s.t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: west}))
			pendingFor8Days(s)
		}, advanceBy(30 * day), "converged +unjudged"},
		"a replaced expiry": {func(s server) {
			key, in := s.create(input{"Origin": "EXTERNAL"})
			importUntil(s, key, day)
			importUntil(s, key, 20*day)
			s.advance(3 * day)
			s.ok(east, "DescribeKey", in)
		}, showLast("PendingImport"), "expired early: .* due on 2000-01-21"},
		"a late expiry": {func(s server) {
			key, _ := s.create(input{"Origin": "EXTERNAL"})
			importUntil(s, key, 5*day)
			s.advance(3 * day)
			s.encrypt("", key)
		}, advanceBy(6 * day), "did not expire in time: .* Encrypt succeeded"},
		"a lost import before a second material": {func(s server) {
			key, in := s.create(input{"Origin": "EXTERNAL"})
			s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
			s.ok(east, "DescribeKey", in)
			second := s.materialInput(east, key, 1)
			second["ImportType"] = "NEW_KEY_MATERIAL"
			s.ok(east, "ImportKeyMaterial", second)
			s.ok(east, "RotateKeyOnDemand", in)
		}, editAt(4, func(e *history.Entry) { e.Response.State = "PendingImport" }), "ImportKeyMaterial left it Enabled"},
		"a canceled deletion that needs no import": {func(s server) {
			key, in := s.create(input{"Origin": "EXTERNAL"})
			s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
			schedule(s, east, key, 7)
			s.ok(east, "CancelKeyDeletion", in)
			s.ok(east, "DescribeKey", in)
		}, showLast("PendingImport"), "CancelKeyDeletion left it Disabled"},
		"a replaced rotation period": {func(s server) {
			key, in := s.create(input{})
			rotateEvery(s, key, 90)
			rotateEvery(s, key, 200)
			s.advance(100 * day)
			s.ok(east, "DescribeKey", in)
		}, newMaterial, "next automatic rotation was due on 2000-07-19"},
		"a rotation period that starts again": {func(s server) {
			key, in := s.create(input{})
			rotateEvery(s, key, 90)
			s.advance(60 * day)
			s.ok(east, "DisableKeyRotation", in)
			rotateEvery(s, key, 90)
			s.advance(60 * day)
			s.ok(east, "DescribeKey", in)
		}, newMaterial, "none explains material"},
		"a repeated EnableKeyRotation": {func(s server) {
			key, in := s.create(input{})
			rotateEvery(s, key, 90)
			rotateEvery(s, key, 90)
			s.advance(100 * day)
			s.ok(east, "DescribeKey", in)
			s.ok(east, "DescribeKey", in)
		}, newMaterial, "none explains material"},
		"a late rotation": {func(s server) {
			key, in := s.create(input{})
			rotateEvery(s, key, 90)
			s.advance(60 * day)
			s.ok(east, "DescribeKey", in)
		}, advanceBy(90 * day), "was not rotated in time"},
		"a disabled key that is not rotated": {func(s server) {
			key, in := s.create(input{})
			rotateEvery(s, key, 90)
			s.ok(east, "DisableKey", in)
			s.advance(100 * day)
			s.ok(east, "DescribeKey", in)
		}, nil, "converged +unjudged"},
		"a write that repeats long after an advance": {func(s server) {
			_, in := s.create(input{})
			_, err := s.api().AddRule(s.t.Context(), rules.Rule{Effect: rules.Latency, Latency: "2s", Count: 1})
			kmstest.OK(s.t, err)
			time.AfterFunc(time.Second, func() { s.advance(day) })
			s.ok(east, "DisableKey", in)
			s.ok(east, "EnableKey", in)
			s.ok(east, "DescribeKey", in)
		}, showLast("Disabled"), "EnableKey left it Enabled"},
		"a retry that looks like a new write": {func(s server) {
			_, in := s.create(input{})
			const id = "00000000-0000-4000-8000-000000000001"
			s.want("", east, "DisableKey", in, "Amz-Sdk-Invocation-Id", id)
			s.ok(east, "EnableKey", in)
			s.want("", east, "DisableKey", in, "Amz-Sdk-Invocation-Id", id)
			s.ok(east, "DescribeKey", in)
		}, showLast("Disabled"), `a retry of DisableKey \(line 5\) had no effect.*\(lines 3, 4, 5, 6\)`},
	})
}

func TestResponsesFitTheirRequests(t *testing.T) {
	sizetest.Slow(t)
	describe := func(s server) {
		_, in := s.create(input{})
		s.ok(east, "DescribeKey", in)
	}
	encrypt := func(s server) {
		key, _ := s.create(input{})
		s.encrypt("", key)
	}
	succeed := editLast(func(e *history.Entry) {
		e.Outcome = history.OK
		e.Code = ""
		e.Response.Key = e.Request.Key
	})
	runEdited(t, setup{}, map[string]editedCase{
		"another key": {func(s server) {
			describe(s)
			describe(s)
		}, repeatResponse, "DescribeKey of key .* returned key"},
		"a deletion that leaves the key enabled": {func(s server) {
			_, in := s.create(input{})
			s.ok(east, "ScheduleKeyDeletion", in)
		}, showLast("Enabled"), "returned the key state Enabled, but it leaves this key PendingDeletion"},
		"Unavailable without a key store": {describe, showLast("Unavailable"), "only a key in a custom key store"},
		"another kind of key": {
			describe, editLast(func(e *history.Entry) { e.Response.Spec = "RSA_2048" }), "to be a single-Region RSA_2048",
		},
		"an undeclared error":      {describe, failLast(kmsapi.DisabledException), "AWS declares neither"},
		"a dry run without DryRun": {encrypt, failLast(kmsapi.DryRunOperationException), "DryRun was not set"},
		"a wrong key usage":        {encrypt, failLast(kmsapi.InvalidKeyUsageException), "although .* ENCRYPT_DECRYPT"},
		"a signature of an encryption key": {func(s server) {
			key, _ := s.create(input{})
			in := input{"KeyId": key, "Message": "eA==", "SigningAlgorithm": "ECDSA_SHA_256"}
			s.want(kmsapi.InvalidKeyUsageException, east, "Sign", in)
		}, succeed, "Sign succeeded, although"},
		"a rotation without new material": {func(s server) {
			key, in := s.create(input{"Origin": "EXTERNAL"})
			s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
			s.want(kmsapi.KMSInvalidStateException, east, "RotateKeyOnDemand", in)
		}, succeed, "no new material had been imported"},
		"an error that only an excuse explains": {func(s server) {
			key, in := s.create(input{"Origin": "EXTERNAL"})
			s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
			s.want(kmsapi.KMSInvalidStateException, east, "RotateKeyOnDemand", in)
		}, nil, "1 unjudged: the error may be about key material that is pending rotation"},
		"an alias as the key of RetireGrant": {func(s server) {
			key, _ := s.create(input{})
			s.ok(east, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			in := input{"KeyId": "alias/a", "GrantId": strings.Repeat("a", 64)}
			s.want(kmsapi.NotFoundException, east, "RetireGrant", in)
		}, succeed, "does not accept an alias"},
	})
}

func TestRejectedCiphertextOfImportedKey(t *testing.T) {
	sizetest.Slow(t)
	create := func(s server) (key string) {
		key, _ = s.create(input{"Origin": "EXTERNAL", "MultiRegion": true})
		s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
		s.replicate(key)
		s.ok(west, "ImportKeyMaterial", s.importInput(west, key))
		return key
	}
	encrypt := func(s server, key string) (decrypt input) {
		blob := s.ok(east, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})("CiphertextBlob")
		return input{"CiphertextBlob": blob}
	}
	// afterRotation rotates to a second material during a partition, so that it stays pending in west.
	afterRotation := func(use func(s server, key string, material, decrypt input)) func(server) {
		return func(s server) {
			key := create(s)
			in := s.materialInput(east, key, 1)
			in["ImportType"] = "NEW_KEY_MATERIAL"
			id := s.ok(east, "ImportKeyMaterial", in)("KeyMaterialId")
			s.converge()
			s.ok(west, "ImportKeyMaterial", s.materialInput(west, key, 1))
			s.converge()
			kmstest.OK(s.t, s.AddFaults(s.t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: west}))
			s.ok(east, "RotateKeyOnDemand", input{"KeyId": key})
			use(s, key, input{"KeyId": key, "KeyMaterialId": id}, encrypt(s, key))
		}
	}
	reject := failLast(kmsapi.InvalidCiphertextException)
	runEdited(t, setup{}, map[string]editedCase{
		"a takeover after every Region had the only material": {func(s server) {
			key := create(s)
			time.Sleep(time.Second)
			s.splitBrain(key)
			s.ok(east, "Decrypt", encrypt(s, key))
		}, reject, "rejected a valid ciphertext"},
		"a takeover before every Region had the only material": {func(s server) {
			key, _ := s.create(input{"Origin": "EXTERNAL", "MultiRegion": true})
			s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
			s.replicate(key)
			time.Sleep(time.Second)
			_, err := s.FenceLost(s.t.Context(), west, operate.FenceOptions{Force: true})
			kmstest.OK(s.t, err)
			s.ok(east, "Decrypt", encrypt(s, key))
		}, reject, "1 unjudged: a takeover may have erased"},
		"a ciphertext of an unknown key": {
			func(s server) { s.ok(east, "Decrypt", encrypt(s, create(s))) },
			both(failLast(kmsapi.IncorrectKeyException), func(h *history.History) {
				origin := &h.Entries[len(h.Entries)-2]
				origin.Request.Key, origin.Response.Key = "", ""
			}),
			"Encrypt returned no key ID",
		},
		"a takeover and a rotation": {afterRotation(func(s server, key string, _, decrypt input) {
			time.Sleep(time.Second)
			s.splitBrain(key)
			s.ok(east, "Decrypt", decrypt)
		}), reject, "1 unjudged: a takeover may have erased"},
		"pending material that is deleted": {afterRotation(func(s server, _ string, material, decrypt input) {
			s.ok(west, "DeleteImportedKeyMaterial", material)
			s.want(kmsapi.InvalidCiphertextException, west, "Decrypt", decrypt)
		}), nil, "1 unjudged: a client may have deleted"},
		"pending material that is deleted elsewhere": {afterRotation(func(s server, _ string, material, decrypt input) {
			s.ok(east, "DeleteImportedKeyMaterial", material)
			s.ok(west, "Decrypt", decrypt)
		}), reject, "rejected a valid ciphertext"},
		"pending material that is imported again": {afterRotation(func(s server, key string, material, decrypt input) {
			s.ok(west, "DeleteImportedKeyMaterial", material)
			s.ok(west, "ImportKeyMaterial", s.materialInput(west, key, 1))
			s.ok(west, "Decrypt", decrypt)
		}), reject, "rejected a valid ciphertext"},
		"the only material that is deleted": {func(s server) {
			key := create(s)
			s.ok(west, "DeleteImportedKeyMaterial", input{"KeyId": key})
			s.want(kmsapi.KMSInvalidStateException, west, "Decrypt", encrypt(s, key))
		}, reject, "rejected a valid ciphertext"},
	})
}

func TestIsolation(t *testing.T) {
	sizetest.Slow(t)
	leak := func(use func(s server, in input)) func(server) {
		return func(s server) {
			_, in := s.create(input{})
			s.ok(east, "DescribeKey", in)
			use(s, in)
		}
	}
	runEdited(t, setup{dropIn: true}, map[string]editedCase{
		"another account's alias": {
			leak(func(s server, in input) {
				s.ok(east, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": in["KeyId"]})
				s.as(otherAccount).want(kmsapi.NotFoundException, east, "DescribeKey", input{"KeyId": "alias/a"})
			}), both(repeatResponse, editLast(func(e *history.Entry) { e.Response.Owner = history.DefaultAccount })),
			"looked for alias/a in account 222222222222",
		},
		"another account's key in a list": {leak(func(s server, _ input) {
			s.ok(east, "ListKeys", input{})
			s.as(otherAccount).ok(east, "ListKeys", input{})
		}), repeatResponse, "ListKeys found it in account 222222222222"},
		"another Region's key": {leak(func(s server, in input) {
			s.want(kmsapi.NotFoundException, west, "DescribeKey", in)
		}), repeatResponse, "found it in account 000000000000 in eu-west-1"},
		"a key from before a reset": {leak(func(s server, in input) {
			time.Sleep(time.Millisecond)
			kmstest.OK(s.t, s.api().Reset(s.t.Context()))
			time.Sleep(time.Millisecond)
			s.want(kmsapi.NotFoundException, east, "DescribeKey", in)
		}), repeatResponse, "a reset deleted key"},
		"a key that is chosen again after a reset": {leak(func(s server, in input) {
			time.Sleep(time.Millisecond)
			kmstest.OK(s.t, s.api().Reset(s.t.Context()))
			time.Sleep(time.Millisecond)
			s.bypass(east, "CreateKey", input{"Tags": []input{{"TagKey": "_custom_id_", "TagValue": in["KeyId"]}}})
			s.ok(east, "DescribeKey", in)
		}), nil, "converged +unjudged"},
		"a ciphertext in another Region": {leak(func(s server, in input) {
			blob := input{"CiphertextBlob": s.encrypt("", in["KeyId"].(string))}
			s.ok(east, "Decrypt", blob)
			s.want(kmsapi.AccessDeniedException, west, "Decrypt", blob)
		}), repeatResponse, "Decrypt found it in account 000000000000 in eu-west-1"},
		"another encryption context": {leak(func(s server, in input) {
			blob := s.encrypt("", in["KeyId"].(string))
			s.ok(east, "Decrypt", input{"CiphertextBlob": blob})
			other := input{"CiphertextBlob": blob, "EncryptionContext": input{"a": "b"}}
			s.want(kmsapi.InvalidCiphertextException, east, "Decrypt", other)
		}), repeatResponse, "accepted a ciphertext with another encryption context"},
		"another message": {func(s server) {
			key, _ := s.create(input{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"})
			in := input{"KeyId": key, "Message": "eA==", "MacAlgorithm": "HMAC_SHA_256"}
			in["Mac"] = s.ok(east, "GenerateMac", in)("Mac")
			s.ok(east, "VerifyMac", in)
			in["Message"] = "eQ=="
			s.want(kmsapi.KMSInvalidMacException, east, "VerifyMac", in)
		}, repeatResponse, "for another message"},
		"an item on two pages": {leak(func(s server, _ input) {
			s.create(input{})
			s.ok(east, "ListKeys", input{"Marker": s.ok(east, "ListKeys", input{"Limit": 1})("NextMarker")})
		}), func(h *history.History) {
			first, second := h.Entries[len(h.Entries)-2], &h.Entries[len(h.Entries)-1]
			second.Response.Keys = slices.Concat(first.Response.Keys, second.Response.Keys)
		}, "every item once"},
	})
}
