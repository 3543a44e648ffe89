package clients_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// This file tests recordings of keys that are older than they are.

func parse(t *testing.T, text []byte) *history.History {
	t.Helper()
	h, err := history.Read(bytes.NewReader(text))
	kmstest.OK(t, err)
	return h
}

func hasViolation(h *history.History) bool {
	violated := func(v clients.Verdict) bool { return v.Violation != "" }
	return slices.ContainsFunc(ofResponses(h), violated)
}

func withServer(t *testing.T, test func(server)) {
	synctest.Test(t, func(t *testing.T) { test(setup{regions: []string{east, west}}.start(t)) })
}

// A lostWrite is a case of TestEveryLostWriteOfAnOlderKeyIsFound.
type lostWrite struct {
	operation, of string
	prepare       func(server) subject  // runs before the recording
	first         func(server, subject) // runs in the recording, before the write; may be nil
}

// lostWrites returns each write of the service model for each kind of key, and then some that are harder to see.
func lostWrites() []lostWrite {
	var all []lostWrite
	for op := range kmsapi.Operations() {
		for _, kind := range []string{"single-Region", "primary", "replica"} {
			if !op.Mutating() || op.Name == "CreateKey" || exemption(op.Name, kind) != "" {
				continue
			}
			prepare := func(s server) subject { return s.prepare(op.Name, kind, "alias/"+op.Name+"-"+kind) }
			all = append(all, lostWrite{operation: op.Name, of: "a " + kind + " key", prepare: prepare})
		}
	}

	newMaterial := func(s server) subject {
		x := s.prepare("DeleteImportedKeyMaterial", "single-Region", "")
		x.write = s.materialInput(east, x.key, 1)
		x.write["ImportType"] = "NEW_KEY_MATERIAL"
		return x
	}
	pendingMaterial := func(s server) subject {
		x := newMaterial(s)
		x.write = input{"KeyId": x.key, "KeyMaterialId": s.ok(east, "ImportKeyMaterial", x.write)("KeyMaterialId")}
		return x
	}
	rotate := func(s server, sub subject) { s.ok(east, "RotateKeyOnDemand", sub.write) }
	return append(all, []lostWrite{
		{operation: "ImportKeyMaterial", of: "new material", prepare: newMaterial},
		{operation: "DeleteImportedKeyMaterial", of: "pending material", prepare: pendingMaterial},
		{operation: "RotateKeyOnDemand", of: "imported material", prepare: pendingMaterial},
		{operation: "ImportKeyMaterial", of: "an expiry date", prepare: func(s server) subject {
			x := s.prepare("DeleteImportedKeyMaterial", "single-Region", "")
			x.write = s.importInput(east, x.key)
			x.write["ExpirationModel"] = "KEY_MATERIAL_EXPIRES"
			x.write["ValidTo"] = time.Now().Add(day).Unix()
			return x
		}},
		{operation: "UpdatePrimaryRegion", of: "an imported key", prepare: func(s server) subject {
			key := s.prepare("DeleteImportedKeyMaterial", "replica", "").key
			return subject{region: east, write: input{"KeyId": key, "PrimaryRegion": west}}
		}},
		{operation: "RotateKeyOnDemand", of: "a key with a replica", prepare: func(s server) subject {
			x := s.prepare("RotateKeyOnDemand", "primary", "")
			s.replicate(x.key)
			return x
		}},
		{operation: "RotateKeyOnDemand", of: "a key with two rotations", first: rotate, prepare: func(s server) subject {
			x := s.prepare("RotateKeyOnDemand", "single-Region", "")
			rotate(s, x)
			return x
		}},
		{operation: "EnableKeyRotation", of: "another period", prepare: func(s server) subject {
			x := s.prepare("DisableKeyRotation", "single-Region", "")
			x.write["RotationPeriodInDays"] = 100
			return x
		}},
		{operation: "CreateGrant", of: "a key with two pages of grants", prepare: func(s server) subject {
			x := s.prepare("CreateGrant", "single-Region", "")
			for range 60 {
				s.ok(east, "CreateGrant", x.write)
			}
			return x
		}},
		{operation: "DisableKey", of: "a key that nobody may read", prepare: func(s server) subject {
			const policy = `{"Statement":{"Effect":"Allow","Principal":"*","Action":"kms:DisableKey","Resource":"*"}}`
			created := s.ok(east, "CreateKey", input{"Policy": policy, "BypassPolicyLockoutSafetyCheck": true})
			return subject{region: east, write: input{"KeyId": created("KeyMetadata.KeyId")}}
		}},
		{
			operation: "RetireGrant", of: "a token",
			prepare: func(s server) subject {
				x := s.prepare("CreateGrant", "single-Region", "")
				x.write = input{"GrantToken": s.ok(east, "CreateGrant", x.write)("GrantToken")}
				return x
			},
			// Only a node's response names the token's key, and this test's first attempt gets none.
			first: func(s server, sub subject) { s.ok(east, "DescribeKey", input{"KeyId": sub.key}) },
		},
	}...)
}

// TestEveryLostWriteOfAnOlderKeyIsFound records a write that a fault rule rejects, a sweep, the real write, and another
// sweep. That must pass. It then gives the rejected write the real one's response, and drops the second half.
func TestEveryLostWriteOfAnOlderKeyIsFound(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	writes := lostWrites()
	texts := make([][]byte, len(writes))
	withServer(t, func(s server) {
		for i, w := range writes {
			x := w.prepare(s)
			s.converge()
			texts[i] = s.recording(func() {
				if w.first != nil {
					w.first(s, x)
				}
				s.lose(x.region, w.operation, x.write)
				time.Sleep(time.Millisecond)
				kmstest.OK(s.t, s.sweep())
				s.ok(x.region, w.operation, x.write)
				time.Sleep(time.Millisecond)
				kmstest.OK(s.t, s.sweep())
			})
		}
	})

	for i, w := range writes {
		t.Run(w.operation+" of "+w.of, func(t *testing.T) {
			mustAccept(t, texts[i])

			h := parse(t, texts[i])
			rejected := h.Injected[0]
			n := slices.IndexFunc(h.Entries, func(e history.Entry) bool {
				return e.Operation == w.operation && e.Start > rejected.End
			})
			lost := h.Entries[n]
			h.Stored = slices.DeleteFunc(h.Stored, func(e history.Entry) bool { return e.Start > lost.Start })
			lost.Start, lost.End = rejected.Start, rejected.End
			h.Entries = append(h.Entries[:n], lost)
			if !hasViolation(h) {
				t.Errorf("the checkers accept the loss of %v", lost)
			}
		})
	}
}

// Each case is correct as recorded, and wrong after an edit that only the stored state reveals.
func TestStoredStateRevealsViolations(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		prepareFor string
		use        func(server, subject)
		edit       func(*history.History)
	}{
		"the first read is wrong": {"DisableKey", func(s server, sub subject) {
			s.ok(east, "DescribeKey", sub.write)
		}, editLast(func(e *history.Entry) { e.Response.State = "Disabled" })},
		"an alias disappears": {"DeleteAlias", func(s server, sub subject) {
			s.ok(east, "DescribeKey", input{"KeyId": sub.alias})
		}, failLast(kmsapi.NotFoundException)},
		"a list omits a key": {"DisableKey", func(s server, _ subject) {
			s.ok(east, "ListKeys", input{})
		}, editLast(func(e *history.Entry) { e.Response.Keys = nil })},
		"a key is deleted early": {"CancelKeyDeletion", func(s server, sub subject) {
			s.advance(29 * day)
			s.advance(3 * day)
			s.want(kmsapi.NotFoundException, east, "DescribeKey", sub.write)
		}, dropLastAdvance},
		"a new deletion date is lost": {"CancelKeyDeletion", func(s server, sub subject) {
			s.ok(east, "CancelKeyDeletion", sub.write)
			s.ok(east, "ScheduleKeyDeletion", input{"KeyId": sub.key, "PendingWindowInDays": 7})
			kmstest.OK(s.t, s.sweep())
		}, func(h *history.History) { h.Stored[1].Details.Deletion = h.Stored[0].Details.Deletion }},
	} {
		t.Run(name, func(t *testing.T) {
			var text []byte
			withServer(t, func(s server) {
				x := s.prepare(tc.prepareFor, "single-Region", "alias/older")
				text = s.recording(func() { tc.use(s, x) })
			})
			mustAccept(t, text)

			h := parse(t, text)
			tc.edit(h)
			if !hasViolation(h) {
				t.Errorf("the checkers accept the edit of\n%s", text)
			}
			h.Stored = nil
			if hasViolation(h) {
				t.Error("the edit is found without the stored state")
			}
		})
	}
}

func wantSummary(t *testing.T, h *history.History, want string) {
	t.Helper()
	if got := clients.Summary(clients.CheckAll(h, clients.Options{})); !strings.Contains(got, want) {
		t.Errorf("the summary is\n%swant it to contain %q", got, want)
	}
}

// During a partition, the other Region may decline a handoff after the response. Lag does not delay the precheck, which
// returns that refusal to the client.
func TestHandoffWithoutEffect(t *testing.T) {
	t.Parallel()
	var lost, moved []byte
	withServer(t, func(s server) {
		x := s.prepare("UpdatePrimaryRegion", "primary", "")
		lost = s.recording(func() {
			s.lose(east, "UpdatePrimaryRegion", x.write)
			time.Sleep(time.Millisecond)
			kmstest.OK(s.t, s.sweep())
		})
		moved = s.recording(func() {
			s.ok(east, "UpdatePrimaryRegion", x.write)
			s.converge()
			s.ok(west, "UpdatePrimaryRegion", input{"KeyId": x.key, "PrimaryRegion": east})
			time.Sleep(time.Millisecond)
			kmstest.OK(s.t, s.sweep())
		})
	})
	during := func(kind string, text []byte) *history.History {
		h := parse(t, text)
		h.Marks = append(h.Marks, history.Mark{Text: kind, Kind: kind, Until: int64(time.Hour)})
		acknowledgeLost(h)
		return h
	}

	wantSummary(t, during("partition", moved), "(100.0%)")
	wantSummary(t, during("partition", lost), "1 unjudged: UpdatePrimaryRegion did not move the primary")
	if !hasViolation(during(history.KindLag, lost)) {
		t.Error("lag excuses a handoff without effect")
	}
}

func TestStartingReadsAreNotRequests(t *testing.T) {
	t.Parallel()
	withServer(t, func(s server) {
		x := s.prepare("DisableKey", "replica", "")
		_, err := s.api().AddRule(s.t.Context(), rules.Rule{Effect: rules.Error, Count: 1})
		kmstest.OK(s.t, err)

		h := parse(s.t, s.recording(func() { kmstest.OK(s.t, s.sweep()) }))
		if len(h.Stored) != 2 {
			s.t.Errorf("the recording has %d stored states, want the key's in both Regions", len(h.Stored))
		}
		wantSummary(s.t, h, "judged 0 of 0")
		s.want(kmsapi.KMSInternalException, east, "DescribeKey", x.write) // the rule is unused
	})
}

func TestVerdictNamesUnknownStartingState(t *testing.T) {
	t.Parallel()
	for want, hide := range map[string]func(server, subject){
		"the keys in eu-west-1: it has no leader": func(s server, _ subject) {
			kmstest.OK(s.t, s.Kill(s.t.Context(), west+"/1"))
		},
		"replication or a rotation was in progress": func(s server, sub subject) {
			kmstest.OK(s.t, s.AddFaults(s.t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: west}))
			s.ok(east, "EnableKeyRotation", sub.write)
		},
	} {
		withServer(t, func(s server) {
			x := s.prepare("DisableKey", "replica", "")
			hide(s, x)
			text := s.recording(func() {
				s.ok(east, "DisableKey", x.write)
				s.healAndSweep()
			})
			mustAccept(s.t, text)
			wantSummary(s.t, parse(s.t, text), want)
		})
	}
}

// To trust the starting state in any of these cases would raise false alarms.
func TestDoubtfulStartingStateIsNotTrusted(t *testing.T) {
	t.Parallel()
	var text []byte
	withServer(t, func(s server) {
		x := s.prepare("DisableKey", "primary", "")
		s.converge()
		text = s.recording(func() { s.ok(east, "DisableKey", x.write) })
	})
	if got := clients.Linearizable(parse(t, text), clients.Options{}).Coverage.Caveats; len(got) > 0 {
		t.Errorf("the unedited recording has the caveats %q, want none", got)
	}

	for want, edit := range map[string]func(*history.History){
		"a write was in flight":      func(h *history.History) { h.Entries[0].Start = 0 },
		"a rotation was in progress": func(h *history.History) { h.Stored[0].Details.Changing = true },
		"too many grants":            func(h *history.History) { h.Stored[0].Response.More = true },
		"an earlier restore": func(h *history.History) {
			h.Marks = append(h.Marks, history.Mark{Text: "restore", Kind: history.KindRestore, Place: west})
		},
	} {
		h := parse(t, text)
		edit(h)
		wantSummary(t, h, want)
	}
}

func TestStartingStateKeepsTheNewestKeys(t *testing.T) {
	t.Parallel()
	withServer(t, func(s server) {
		var newest string
		for range 20 {
			time.Sleep(time.Millisecond)
			newest = s.prepare("DisableKey", "single-Region", "").key
		}
		file := filepath.Join(s.t.TempDir(), "run.jsonl")
		_, err := recorder.Start(s.t.Context(), s.Client(), file, 16<<10)
		kmstest.OK(s.t, err)

		h, err := recording.Load(file)
		kmstest.OK(s.t, err)
		wantSummary(s.t, h, fmt.Sprintf("the oldest %d of 20 keys in us-east-1", 20-len(h.Stored)))
		if got := h.Stored[0].Response.Key; got != newest {
			s.t.Errorf("the first starting state is that of key %s, want the newest, %s", got, newest)
		}
	})
}

func TestChangesAroundTheStartAreAccepted(t *testing.T) {
	t.Parallel()
	withServer(t, func(s server) {
		x := s.prepare("CreateAlias", "single-Region", "alias/retried")
		attempt := func(n string) {
			const invocation = "00000000-0000-4000-8000-000000000001"
			s.want("", east, "CreateAlias", x.write, "Amz-Sdk-Invocation-Id", invocation, "Amz-Sdk-Request", "attempt="+n)
		}
		attempt("1")
		mustAccept(s.t, s.recording(func() {
			s.bypass(east, "DisableKey", input{"KeyId": x.key}) // before any response shows a position in the log
			attempt("2")
			kmstest.OK(s.t, s.sweep())
		}))
	})
}

// The old primary accepts EnableKeyRotation until it gives up its role.
func TestHandoffFromBeforeTheRecording(t *testing.T) {
	t.Parallel()
	var text []byte
	withServer(t, func(s server) {
		x := s.prepare("UpdatePrimaryRegion", "primary", "")
		kmstest.OK(s.t, s.AddFaults(s.t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: west}))
		s.ok(east, "UpdatePrimaryRegion", x.write)
		text = s.recording(func() {
			s.ok(east, "EnableKeyRotation", input{"KeyId": x.key})
			s.healAndSweep()
		})
	})
	mustAccept(t, text)

	h := parse(t, text)
	h.Stored = nil // as if the Regions had had no leader
	if hasViolation(h) {
		t.Error("without a starting state, the checkers blame the earlier handoff")
	}
}

// Over a slow link, the new primary can begin to hand its role back before the old one has left Updating. A Region
// that shows Updating and then Enabled as a replica can therefore still become the primary without a recorded request.
func TestHandoffBackFromBeforeTheRecording(t *testing.T) {
	t.Parallel()
	var text []byte
	var key string
	withServer(t, func(s server) {
		x := s.prepare("UpdatePrimaryRegion", "primary", "")
		key = x.key
		await := func(region, state, primary string) {
			for range 200 {
				out := s.ok(region, "DescribeKey", input{"KeyId": key})
				gotPrimary := out("KeyMetadata.MultiRegionConfiguration.PrimaryKey.Region")
				if out("KeyMetadata.KeyState") == state && gotPrimary == primary {
					return
				}
				time.Sleep(100 * time.Millisecond)
			}
			s.t.Fatalf("%s never showed %s with the primary in %s", region, state, primary)
		}

		// The precheck must time out, but no update may: its retry would skip to the newest key record.
		slowLink := fault.Rule{Kind: fault.Delay, A: west, B: east, OneWay: true, Latency: 2 * time.Second}
		kmstest.OK(s.t, s.AddFaults(s.t.Context(), slowLink))
		s.ok(east, "UpdatePrimaryRegion", x.write)
		await(west, "Enabled", west)
		s.ok(west, "UpdatePrimaryRegion", input{"KeyId": key, "PrimaryRegion": east})

		text = s.recording(func() {
			await(east, "Updating", west)
			await(east, "Enabled", west)
			await(east, "Enabled", east)
		})
	})
	mustAccept(t, text)

	got := clients.Linearizable(parse(t, text), clients.Options{}).Coverage.Caveats
	want := "not judged: the starting state of key " + key +
		": which Region is its primary is unknown until the Regions converge"
	if !slices.Contains(got, want) {
		t.Errorf("got the caveats %q, want %q among them", got, want)
	}
}

// TestRandomBlocksAreAccepted makes five short recordings of one server, each of which starts with the keys, faults
// and requests in flight that random clients have left. MERIDIAN_TEST_SIZE is the number of seeds.
func TestRandomBlocksAreAccepted(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	first := sizetest.Seed(t, 1)
	for n := range sizetest.Budget(t, 2) {
		t.Run(strconv.Itoa(first+n), func(t *testing.T) {
			var texts [][]byte
			synctest.Test(t, func(t *testing.T) { texts = recordRandomBlocks(t, uint64(first+n)) })
			for i, text := range texts {
				t.Run(strconv.Itoa(i), func(t *testing.T) { mustAccept(t, text) })
			}
		})
	}
}

func recordRandomBlocks(t *testing.T, seed uint64) (texts [][]byte) {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	o := randomSetup(d)
	o.lag = oneOf(d, o.lag, o.lag, "aws-like")
	x := newTraffic(d, o.start(t), o.regions)
	x.levels = append(x.levels, subset(d, 0.15, levels)...)
	actions := subset(d, 0.4, operatorActions)
	play := func(rounds int) {
		for range rounds {
			x.round(d, actions)
		}
	}
	for range 5 {
		play(12)
		var straddling sync.WaitGroup
		straddling.Go(func() { play(3) })
		texts = append(texts, x.recording(func() {
			straddling.Wait()
			play(12)
			x.healAndSweep()
		}))
	}
	return texts
}
