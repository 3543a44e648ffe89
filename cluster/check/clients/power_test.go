package clients_test

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// lose sends a write that a fault rule rejects. [acknowledgeLost] makes it look successful.
func (s server) lose(region, operation string, in input) {
	_, err := s.api().AddRule(s.t.Context(), rules.Rule{Effect: rules.Error, Operation: operation, Count: 1})
	kmstest.OK(s.t, err)
	s.want(kmsapi.KMSInternalException, region, operation, in)
}

func acknowledgeLost(h *history.History) {
	for _, e := range h.Injected {
		e.Outcome = history.OK
		e.Code = ""
		e.Injected = ""
		if e.Operation == "CreateGrant" {
			e.Response.Grant = "lost"
		}
		h.Entries = append(h.Entries, e)
	}
}

// dropLastAdvance leaves the earlier advances of the clock, which cannot explain a later change.
func dropLastAdvance(h *history.History) {
	for i, m := range slices.Backward(h.Marks) {
		if m.Kind == history.KindClock {
			h.Marks = slices.Delete(h.Marks, i, i+1)
			return
		}
	}
}

// editLast returns an edit of the last request.
func editLast(edit func(*history.Entry)) func(*history.History) {
	return func(h *history.History) { edit(&h.Entries[len(h.Entries)-1]) }
}

// failLast returns an edit that makes the last request fail.
func failLast(code string) func(*history.History) {
	return editLast(func(e *history.Entry) {
		e.Outcome = history.Rejected
		e.Code = code
		e.Response = history.Response{}
	})
}

// TestViolationsAreFoundWithoutSweep edits recordings in which a single kind of read reveals the edit.
func TestViolationsAreFoundWithoutSweep(t *testing.T) {
	t.Parallel()
	const role = "arn:aws:iam::000000000000:role/app"
	create := func(s server, multiRegion bool) (string, input) {
		key := s.ok(east, "CreateKey", input{"MultiRegion": multiRegion})("KeyMetadata.KeyId")
		if multiRegion {
			s.replicate(key)
		}
		return key, input{"KeyId": key}
	}
	takeOver := func(s server, key string) {
		time.Sleep(time.Millisecond) // so that the recording shows that ReplicateKey came first
		_, err := s.ForcePromote(s.t.Context(), client.KeyName{ID: key}, west, true)
		kmstest.OK(s.t, err)
		s.converge()
	}
	recreate := func(s server, key string) {
		s.ok(west, "ScheduleKeyDeletion", input{"KeyId": key})
		s.advance(32 * 24 * time.Hour)
		s.replicate(key)
	}
	decryptAfter := func(steps ...func(server, string)) func(server) {
		return func(s server) {
			key, _ := create(s, true)
			blob := s.ok(west, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})("CiphertextBlob")
			for _, step := range steps {
				step(s, key)
			}
			s.ok(west, "Decrypt", input{"CiphertextBlob": blob})
		}
	}
	loseGrant := func(s server) string {
		key, _ := create(s, false)
		s.lose(east, "CreateGrant", input{
			"KeyId": key, "GranteePrincipal": role, "RetiringPrincipal": role, "Operations": []string{"Encrypt"},
		})
		return key
	}
	loseDisable := func(s server, key string) {
		time.Sleep(time.Millisecond) // the mark of an action ends slightly after the action
		s.lose(west, "DisableKey", input{"KeyId": key})
		s.ok(west, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})
	}
	reEncrypt := func(s server, code, blob, key string) string {
		return s.want(code, east, "ReEncrypt", input{"CiphertextBlob": blob, "DestinationKeyId": key})("CiphertextBlob")
	}
	encrypt := func(s server, key string) string {
		return s.ok(east, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})("CiphertextBlob")
	}
	loseEnable := func(s server, in input) {
		s.ok(east, "DisableKey", in)
		s.lose(east, "EnableKey", in)
	}
	rotateImported := func(s server) (key, current string) {
		key = s.ok(east, "CreateKey", input{"Origin": "EXTERNAL"})("KeyMetadata.KeyId")
		s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
		second := s.materialInput(east, key, 1)
		second["ImportType"] = "NEW_KEY_MATERIAL"
		s.ok(east, "ImportKeyMaterial", second)
		s.ok(east, "RotateKeyOnDemand", input{"KeyId": key})
		return key, s.ok(east, "DescribeKey", input{"KeyId": key})("KeyMetadata.CurrentKeyMaterialId")
	}
	const stillEncrypts = "Encrypt succeeded"
	for name, tc := range map[string]struct {
		use  func(server)
		edit func(*history.History)
		want string
	}{
		"a rotation without lag": {func(s server) {
			_, in := create(s, false)
			s.lose(east, "RotateKeyOnDemand", in)
			s.ok(east, "DescribeKey", in)
		}, acknowledgeLost, "DescribeKey shows the old material"},
		"one of two rotations": {func(s server) {
			_, in := create(s, false)
			s.lose(east, "RotateKeyOnDemand", in)
			s.ok(east, "RotateKeyOnDemand", in)
			s.ok(east, "ListKeyRotations", in)
		}, acknowledgeLost, "shows 1 of 2"},
		"a list in pages": {func(s server) {
			key, _ := create(s, false)
			s.ok(east, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			s.lose(east, "CreateAlias", input{"AliasName": "alias/b", "TargetKeyId": key})
			s.ok(east, "CreateAlias", input{"AliasName": "alias/c", "TargetKeyId": key})
			marker := s.ok(east, "ListAliases", input{"KeyId": key, "Limit": 1})("NextMarker")
			s.ok(east, "ListAliases", input{"KeyId": key, "Marker": marker})
		}, acknowledgeLost, "alias alias/b"},
		"a list of retirable grants": {func(s server) {
			loseGrant(s)
			s.ok(east, "ListRetirableGrants", input{"RetiringPrincipal": role})
		}, acknowledgeLost, "ListRetirableGrants showed it to be absent"},
		"a list of one grantee's grants": {func(s server) {
			s.ok(east, "ListGrants", input{"KeyId": loseGrant(s), "GranteePrincipal": role})
		}, acknowledgeLost, "ListGrants showed it to be absent"},
		"an early deletion": {func(s server) {
			s.advance(40 * day)
			_, in := create(s, false)
			s.ok(east, "ScheduleKeyDeletion", in)
			s.advance(40 * day)
			s.want(kmsapi.NotFoundException, east, "DescribeKey", in)
		}, dropLastAdvance, "DescribeKey failed with NotFoundException"},
		"an early automatic rotation": {func(s server) {
			_, in := create(s, false)
			s.advance(400 * day)
			s.ok(east, "EnableKeyRotation", in)
			s.advance(400 * day)
			s.ok(east, "DescribeKey", in)
		}, dropLastAdvance, "none explains material"},
		"the source of a second ReEncrypt": {func(s server) {
			first, _ := create(s, false)
			second, in := create(s, false)
			blob := reEncrypt(s, "", encrypt(s, first), second)
			s.lose(east, "DisableKey", in)
			reEncrypt(s, "", blob, first)
		}, acknowledgeLost, "ReEncrypt succeeded"},
		"an error about the source of a ReEncrypt": {func(s server) {
			source, in := create(s, false)
			destination, _ := create(s, false)
			blob := encrypt(s, source)
			loseEnable(s, in)
			reEncrypt(s, kmsapi.DisabledException, blob, destination)
		}, acknowledgeLost, "ReEncrypt failed with DisabledException"},
		"an error about the destination of a ReEncrypt": {func(s server) {
			source, _ := create(s, false)
			destination, in := create(s, false)
			loseEnable(s, in)
			reEncrypt(s, kmsapi.DisabledException, encrypt(s, source), destination)
		}, acknowledgeLost, "ReEncrypt failed with DisabledException"},
		"the deletion of rotated material": {func(s server) {
			key, current := rotateImported(s)
			s.lose(east, "DeleteImportedKeyMaterial", input{"KeyId": key, "KeyMaterialId": current})
			encrypt(s, key)
		}, acknowledgeLost, stillEncrypts},
		"the reimport of rotated material": {func(s server) {
			key, _ := rotateImported(s)
			s.ok(east, "DeleteImportedKeyMaterial", input{"KeyId": key})
			s.ok(east, "ImportKeyMaterial", s.materialInput(east, key, 1))
			s.ok(east, "DescribeKey", input{"KeyId": key})
		}, editLast(func(e *history.Entry) { e.Response.State = "PendingImport" }), "showed it to be PendingImport"},
		"a rotation after DisableKeyRotation": {func(s server) {
			_, in := create(s, false)
			s.ok(east, "EnableKeyRotation", in)
			s.lose(east, "DisableKeyRotation", in)
			time.Sleep(time.Millisecond)
			s.advance(366 * day)
			s.ok(east, "DescribeKey", in)
		}, acknowledgeLost, "none explains material"},
		"a handoff that a replica began": {func(s server) {
			key, _ := create(s, true)
			s.lose(west, "UpdatePrimaryRegion", input{"KeyId": key, "PrimaryRegion": east})
		}, acknowledgeLost, "UpdatePrimaryRegion in " + west},
		"a handoff of an older key that has converged": {func(s server) {
			key, in := create(s, true)
			s.ok(east, "DescribeKey", in)
			s.ok(west, "DescribeKey", in)
			s.lose(east, "UpdatePrimaryRegion", input{"KeyId": key, "PrimaryRegion": west})
			s.ok(east, "DescribeKey", in)
		}, func(h *history.History) {
			h.Entries = h.Entries[2:] // without CreateKey and ReplicateKey
			h.Marks = append(h.Marks, history.Mark{Text: history.Quiet, At: h.Entries[0].Start - 1})
			acknowledgeLost(h)
		}, "the primary of key"},
		"a primary that is deleted before its replica": {func(s server) {
			_, in := create(s, true)
			s.ok(east, "ScheduleKeyDeletion", in)
			s.advance(31 * day)
			s.ok(east, "ListResourceTags", in)
			s.ok(west, "ListResourceTags", in)
		}, func(h *history.History) {
			e := &h.Entries[len(h.Entries)-2]
			e.Outcome, e.Code = history.Rejected, kmsapi.NotFoundException
		}, "only after its last replica"},
		"a list after a short page": {func(s server) {
			create(s, false)
			_, err := s.api().AddRule(s.t.Context(), rules.Rule{Effect: rules.ShortPage})
			kmstest.OK(s.t, err)
			s.ok(east, "ListKeys", input{"Marker": s.ok(east, "ListKeys", input{})("NextMarker")})
		}, editLast(func(e *history.Entry) { e.Response.Keys = nil }), "ListKeys showed it to be absent"},
		"an alias that outlives its replica": {func(s server) {
			key, in := create(s, true)
			s.ok(west, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			s.ok(west, "ScheduleKeyDeletion", in)
			time.Sleep(time.Millisecond)
			s.advance(31 * day)
			s.want(kmsapi.NotFoundException, west, "DescribeKey", in)
			s.replicate(key)
			s.ok(west, "ListAliases", in)
		}, editLast(func(e *history.Entry) {
			e.Response.Aliases = map[string]string{"alias/a": e.Request.Key}
		}), "alias alias/a"},
		"a grant that RetireGrant does not find": {func(s server) {
			key, _ := create(s, false)
			root := rootOf(history.DefaultAccount)
			out := s.ok(east, "CreateGrant", input{
				"KeyId": key, "GranteePrincipal": role, "RetiringPrincipal": root, "Operations": []string{"Encrypt"},
			})
			s.ok(east, "RetireGrant", input{"GrantToken": out("GrantToken")})
		}, failLast(kmsapi.NotFoundException), "RetireGrant showed it to be absent"},
		"a key that disowns its ciphertext": {func(s server) {
			key, _ := create(s, true)
			s.ok(west, "Decrypt", input{"KeyId": key, "CiphertextBlob": encrypt(s, key)})
		}, failLast(kmsapi.IncorrectKeyException), "as that of another key"},
		"the first request to a replica": {func(s server) {
			key, _ := create(s, true)
			loseDisable(s, key)
		}, func(h *history.History) {
			acknowledgeLost(h)
			slices.SortFunc(h.Entries, func(a, b history.Entry) int { return cmp.Compare(a.End, b.End) })
		}, "DisableKey left it Disabled"},
		"after a reset": {func(s server) {
			kmstest.OK(s.t, s.api().Reset(s.t.Context()))
			time.Sleep(time.Millisecond)
			key, _ := create(s, true)
			loseDisable(s, key)
		}, acknowledgeLost, stillEncrypts},
		"after a takeover": {func(s server) {
			key, _ := create(s, true)
			_, err := s.ForcePromote(s.t.Context(), client.KeyName{ID: key}, west, true)
			kmstest.OK(s.t, err)
			loseDisable(s, key)
		}, acknowledgeLost, stillEncrypts},
		"a ciphertext after a takeover": {
			decryptAfter(takeOver), failLast(kmsapi.InvalidCiphertextException), "rejected a valid ciphertext",
		},
		"a ciphertext of a re-created replica": {
			decryptAfter(recreate), failLast(kmsapi.InvalidCiphertextException), "rejected a valid ciphertext",
		},
		"a ciphertext after a takeover and a rejected deletion": {
			decryptAfter(takeOver, func(s server, key string) {
				s.lose(west, "ScheduleKeyDeletion", input{"KeyId": key})
				s.advance(32 * 24 * time.Hour)
			}),
			func(h *history.History) {
				failLast(kmsapi.InvalidCiphertextException)(h)
				acknowledgeLost(h)
			},
			"rejected a valid ciphertext",
		},
		"a plaintext of a re-created replica after a takeover": {
			decryptAfter(recreate, takeOver), editLast(func(e *history.Entry) { e.Response.Plain = "00" }), "wrong plaintext",
		},
		"after a restore": {func(s server) {
			key, _ := create(s, true)
			kmstest.OK(s.t, s.restore(west, func() {}))
			s.converge()
			loseDisable(s, key)
		}, acknowledgeLost, stillEncrypts},
		"a key that is newer than a restore": {func(s server) {
			kmstest.OK(s.t, s.restore(west, nil))
			s.converge()
			time.Sleep(time.Millisecond)
			_, in := create(s, true)
			s.lose(east, "EnableKeyRotation", in)
			s.ok(east, "GetKeyRotationStatus", in)
		}, acknowledgeLost, "the automatic rotation"},
	} {
		t.Run(name, func(t *testing.T) {
			var text []byte
			synctest.Test(t, func(t *testing.T) {
				s := setup{regions: []string{east, west}, persistent: strings.Contains(name, "restore")}.start(t)
				text = s.recording(func() { tc.use(s) })
			})
			mustAccept(t, text)
			h, err := history.Read(bytes.NewReader(text))
			kmstest.OK(t, err)
			tc.edit(h)
			verdicts := clients.CheckAll(h, clients.Options{})
			found := func(v clients.Verdict) bool { return strings.Contains(v.Violation, tc.want) }
			if !slices.ContainsFunc(verdicts, found) {
				t.Errorf("got %v, want a violation with %q in\n%s", verdicts, tc.want, text)
			}
		})
	}
}
