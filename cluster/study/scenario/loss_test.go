package scenario_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestLossPredictionsMatchOutcome validates view.LossesOf. It stops each built-in scenario at one
// step, predicts which data and operations would survive the loss of a Region, kills that Region
// and checks the predictions. With MERIDIAN_TEST_SIZE=long it covers every step and every Region.
func TestLossPredictionsMatchOutcome(t *testing.T) {
	sizetest.Slow(t)
	all := sizetest.IsLong(t)
	tried := map[string]int{}
	for i, s := range simLibrary(t) {
		for _, at := range stopPoints(s.Steps(), i, all) {
			for j, region := range s.Regions {
				if all || j == (i+at)%len(s.Regions) {
					t.Run(fmt.Sprintf("%s/%d/%s", s.Name, at, region), func(t *testing.T) { checkRegionLoss(t, s, at, region, tried) })
				}
			}
		}
	}
	t.Log("predictions tested, by operation and outcome:", tried)
	for _, some := range []string{"encrypt yes", "encrypt no", "decrypt yes", "promote forced", "promote no", "promote yes", "replicate yes", "replicate no", "rotate waits", "rotate no"} {
		if tried[some] == 0 {
			t.Errorf("%q was never predicted", some)
		}
	}
}

func stopPoints(steps, i int, all bool) (at []int) {
	if !all {
		return []int{1 + (steps*(1+i%3)/3+i)%steps}
	}
	for n := range steps {
		at = append(at, n+1)
	}
	return at
}

// lossTrial checks loss predictions against a simulation in which one Region has been killed.
type lossTrial struct {
	t       *testing.T
	backend *virtual.Backend
	stage   *scenario.Stage
	tried   map[string]int
	moved   map[string]bool // IDs of keys whose primary this trial has already moved
}

func checkRegionLoss(t *testing.T, s *scenario.Scenario, steps int, region string, tried map[string]int) {
	w := simulated(t, s, 1).(*virtual.Backend)
	stage, report := scenario.RunTo(t.Context(), s, w, steps)
	if report.Verdict != scenario.Passed {
		t.Fatalf("verdict after %d steps = %s (%s), want passed", steps, report.Verdict, report.Reason)
	}
	if err := w.RunInterval(t.Context()); err != nil { // one tick, so that the last change is in flight
		t.Fatal(err)
	}
	states, err := w.KeyStates(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	checkLagConsistent(t, w, states)
	loss := view.LossesOf([]string{region}, w.Regions(), nil, states, nil)[0]
	x := &lossTrial{t, w, stage, tried, map[string]bool{}}
	before := x.decryptable(states, region)
	if err := w.Act(t.Context(), world.Kill, region); err != nil {
		t.Fatal(err)
	}
	x.checkNoUnpredictedLoss(loss, before)
	// Promote goes last because it changes which Region can manage the key.
	for _, what := range []func(view.Ability, *adminapi.KeyState){x.checkCrypto, x.checkManagement, x.promote} {
		for _, a := range loss.Abilities {
			for i := range states {
				if s := &states[i]; s.KeyID == a.Key && s.Region == a.Region {
					what(a, s)
				}
			}
		}
	}
}

// checkLagConsistent checks that no key is reported as lagging when no Region has pending
// replication.
func checkLagConsistent(t *testing.T, be *virtual.Backend, states []adminapi.KeyState) {
	for _, region := range be.Regions() {
		if n, err := be.PendingKeys(t.Context(), region); err != nil || n > 0 {
			return
		}
	}
	for _, l := range view.KeyLagsOf(states) {
		if l.Behind() {
			t.Errorf("no replication is pending, but %s is behind %s: %+v", l.To, l.From, *l)
		}
	}
}

// decryptable returns, by key ID, the names of the saved ciphertexts that decrypt in a Region.
func (l *lossTrial) decryptable(states []adminapi.KeyState, region string) map[string][]string {
	open := map[string][]string{}
	for i := range states {
		if s := &states[i]; s.Region == region {
			for _, name := range l.stage.Ciphertexts(s.KeyID) {
				if got, err := l.stage.Decrypt(l.t.Context(), name, region); err == nil && got == "" {
					open[s.KeyID] = append(open[s.KeyID], name)
				}
			}
		}
	}
	return open
}

// checkNoUnpredictedLoss checks that each ciphertext that decrypted in the killed Region still
// decrypts in another Region, unless its loss was predicted.
func (l *lossTrial) checkNoUnpredictedLoss(loss view.Loss, before map[string][]string) {
	for key, names := range before {
		gone := slices.ContainsFunc(loss.Lost, func(l view.Lost) bool {
			return l.Key == key && (l.What == view.LostKey || l.What == view.LostMaterial)
		})
		enabled := slices.ContainsFunc(loss.Abilities, func(a view.Ability) bool { return a.Key == key && a.Decrypt != view.No })
		if gone || !enabled {
			continue
		}
		for _, name := range names {
			if !slices.ContainsFunc(loss.Abilities, func(a view.Ability) bool {
				got, err := l.stage.Decrypt(l.t.Context(), name, a.Region)
				return a.Key == key && err == nil && got == ""
			}) {
				l.t.Errorf("%s decrypted only in the killed Region %s, but its loss was not predicted: %+v", name, loss.Region, loss.Lost)
			}
		}
	}
}

// checkCrypto checks the predictions for Encrypt, Decrypt and Sign in a surviving Region.
func (l *lossTrial) checkCrypto(a view.Ability, s *adminapi.KeyState) {
	if s.Shared.Spec == "SYMMETRIC_DEFAULT" {
		l.expect(a, "encrypt", a.Encrypt, l.call(a.Region, s.Shared.Account, "Encrypt", map[string]any{"KeyId": a.Key, "Plaintext": "aGk="}))
		for _, name := range l.stage.Ciphertexts(a.Key) {
			if got, err := l.stage.Decrypt(l.t.Context(), name, a.Region); a.Decrypt != view.Part {
				l.expect(a, "decrypt", a.Decrypt, errors.Join(err, errorFromText(got)))
			}
		}
	}
	if s.Shared.Spec == "ECC_NIST_P256" {
		l.expect(a, "sign", a.Sign, l.call(a.Region, s.Shared.Account, "Sign", map[string]any{"KeyId": a.Key, "Message": "aGk=", "SigningAlgorithm": "ECDSA_SHA_256"}))
	}
}

func (l *lossTrial) checkManagement(a view.Ability, s *adminapi.KeyState) {
	if a.Rotate != view.Never && s.Shared.Pending == "" {
		l.expect(a, "rotate", a.Rotate, l.call(a.Region, s.Shared.Account, "RotateKeyOnDemand", map[string]any{"KeyId": a.Key}))
	}
	for _, to := range l.backend.Regions() {
		if a.Replicate != view.Never && l.canHostReplica(s, to) {
			l.expect(a, "replicate", a.Replicate, l.call(a.Region, s.Shared.Account, "ReplicateKey", map[string]any{"KeyId": a.Key, "ReplicaRegion": to}))
			break
		}
	}
}

// canHostReplica reports whether a Region has no existing or pending replica of the key.
func (l *lossTrial) canHostReplica(s *adminapi.KeyState, region string) bool {
	listed := slices.ContainsFunc(s.Shared.Members, func(m adminapi.ListedMember) bool { return m.Region == region && !m.Gone })
	return !listed && l.call(region, s.Shared.Account, "DescribeKey", map[string]any{"KeyId": s.KeyID}) != nil
}

func (l *lossTrial) promote(a view.Ability, s *adminapi.KeyState) {
	if l.moved[a.Key] {
		return
	}
	l.moved[a.Key] = a.Promote == view.Yes || a.Promote == view.Forced
	switch a.Promote {
	case view.Yes, view.No:
		if s.Shared.Primary != a.Region && a.Role == "REPLICA" {
			err := l.call(s.Shared.Primary, s.Shared.Account, "UpdatePrimaryRegion", map[string]any{"KeyId": a.Key, "PrimaryRegion": a.Region})
			if a.Promote == view.No && err == nil { // during a partition the request succeeds although the primary does not move
				err = l.awaitPromotion(a)
			}
			l.expect(a, "promote", a.Promote, err)
		}
	case view.Forced:
		// Forced, because the old primary's Region may have a running node without quorum.
		l.expect(a, "promote", a.Promote, l.backend.ForcePromote(l.t.Context(), s.Shared.Account, a.Key, a.Region, true))
	}
}

// errNotPromoted reports that UpdatePrimaryRegion succeeded but the replica never became primary.
var errNotPromoted = errors.New("the replica was not promoted to primary")

// awaitPromotion waits out the timeout for moving a primary and returns nil if the replica was
// promoted. It ignores the promotion of a replica that was Updating, because the prediction "no"
// applies only until that state ends.
func (l *lossTrial) awaitPromotion(a view.Ability) error {
	for until := l.backend.Now() + 40*time.Second; l.backend.Now() < until; {
		if err := l.backend.RunInterval(l.t.Context()); err != nil {
			return err
		}
	}
	states, err := l.backend.KeyStates(l.t.Context())
	if a.State != "Updating" && slices.ContainsFunc(states, func(s adminapi.KeyState) bool {
		return s.KeyID == a.Key && s.Region == a.Region && s.Own.Role == "PRIMARY"
	}) {
		return nil
	}
	return errors.Join(errNotPromoted, err)
}

// expect fails the test if an operation's result contradicts its prediction.
func (l *lossTrial) expect(a view.Ability, what, predicted string, err error) {
	l.tried[what+" "+predicted]++
	if works := predicted != view.No; works != (err == nil) {
		l.t.Errorf("%s in %s (%s, %s): predicted %q, got error %v", what, a.Region, a.Role, a.State, predicted, err)
	}
}

func errorFromText(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}

func (l *lossTrial) call(region, account, operation string, in map[string]any) error {
	input, err := json.Marshal(in)
	if err != nil {
		return err
	}
	option, err := l.backend.Call(context.Background(), world.Call{Region: region, Account: account, Operation: operation, Input: input})
	if err == nil && option.Code != "" {
		err = errors.New(option.Code + ": " + option.Text)
	}
	return err
}
