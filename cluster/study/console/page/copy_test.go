package page

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

type unimplemented struct{ Cluster }

// simulated is a cluster with what a session on the map needs.
type simulated struct {
	*virtual.Backend
	unimplemented // deeper than World, whose methods therefore win
}

func (simulated) Progress() []string { return nil }

func (simulated) Events() (*History, error) { return NewHistory(1), nil }

func (s simulated) Keys(context.Context, int64) (view.Keys, error) {
	states, silent := s.AllKeyStates()
	return view.KeysOf(s.Regions(), silent, states), nil
}

// mapUser does what acts.js does.
type mapUser struct {
	*testing.T
	h       *Handler
	cluster simulated
	clicks  []click
	keys    []string
}

func newMapUser(t *testing.T, seed uint64) *mapUser {
	w, err := virtual.New(virtual.Options{Seed: seed, Regions: scenario.DefaultRegions(), Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	u := &mapUser{T: t, cluster: simulated{Backend: w}}
	u.h = New(t.Context(), new(sync.Mutex), func() (Cluster, error) { return u.cluster, nil })
	return u
}

func (u *mapUser) post(route string, body any) (any, error) {
	text, _ := json.Marshal(body)
	return u.h.Handle(u.Context(), route, nil, bytes.NewReader(text))
}

// elsewhere performs an action that the session does not record, and returns the ID of the key that it creates.
func (u *mapUser) elsewhere(a Action) (created string, _ error) {
	result, err := u.post("act", a)
	pacedBackend{u.cluster.Backend, pace{pause: time.Second}}.wait(u.Context())
	var output struct{ KeyMetadata struct{ KeyId string } }
	_ = json.Unmarshal(result.(ActionResult).Output, &output)
	return output.KeyMetadata.KeyId, err
}

func (u *mapUser) click(key string, acts ...Action) (created string) {
	c := click{Key: key}
	c.Before, _ = observe(u.Context(), u.cluster, append(u.keys, key))
	for _, a := range acts {
		var err error
		if created, err = u.elsewhere(a); err != nil {
			c.Failed, c.Code = true, ErrorBody(err)["code"]
		}
		if a.Do == "call" {
			c.Request = &a
		}
	}
	if created != "" {
		c.Key = created
	}
	u.keys = append(u.keys, c.Key)
	u.clicks = append(u.clicks, c)
	return created
}

func (u *mapUser) copy(shell bool) copyResult {
	result, err := u.post("copy", copyRequest{Clicks: u.clicks, Shell: shell})
	if err != nil {
		u.Fatal(err)
	}
	return result.(copyResult)
}

func call(region, operation, key string, more ...string) Action {
	input := map[string]any{"KeyId": key}
	if key == "" {
		input = map[string]any{"MultiRegion": true}
	}
	if len(more) > 0 {
		input[more[0]] = more[1]
	}
	text, _ := json.Marshal(input)
	return Action{Do: "call", Call: operation, At: []string{region}, Input: text}
}

func do(verb string, at ...string) Action { return Action{Do: verb, At: at} }

func TestCopyCreatesTheKeyInTheRegionThatWasDown(t *testing.T) {
	u := newMapUser(t, 2)
	key, _ := u.elsewhere(call(east, "CreateKey", ""))
	_, _ = u.elsewhere(call(east, "ReplicateKey", key, "ReplicaRegion", west))
	u.click("", do("kill", east))
	u.click(key, call(west, "DisableKey", key))
	u.click("", do("start", east))

	const want = `title   Recorded in the console
regions us-east-1 eu-west-1 ap-southeast-2

in us-east-1 CreateKey MultiRegion=true
save $k1 = KeyMetadata.KeyId
in us-east-1 ReplicateKey KeyId=$k1 ReplicaRegion=eu-west-1
wait until eu-west-1 $k1 is Enabled REPLICA within 120s
wait until converged within 120s
kill us-east-1
in eu-west-1 DisableKey KeyId=$k1
wait until eu-west-1 $k1 is Disabled REPLICA within 120s
start us-east-1
wait until us-east-1 answers within 120s
wait until us-east-1 $k1 is Enabled PRIMARY within 120s
wait until converged within 120s
`
	if got := u.copy(false); got.Text != want {
		t.Errorf("the copy is\n%s%s\nwant\n%s", got.Text, got.Rejection, want)
	}
}

func TestCopyRejectsAChangeThatTheMapDidNotMake(t *testing.T) {
	u := newMapUser(t, 2)
	key := u.click("", call(east, "CreateKey", ""))
	_, _ = u.elsewhere(call(east, "ReplicateKey", key, "ReplicaRegion", west))
	u.click(key, call(east, "UpdatePrimaryRegion", key, "PrimaryRegion", west))
	for _, shell := range []bool{false, true} {
		got := u.copy(shell)
		want := "`wait until eu-west-1 " + key + " is Enabled REPLICA within 120s` fails at your UpdatePrimaryRegion"
		if got.Text != "" || !strings.Contains(got.Rejection, want) {
			t.Errorf("the result is %+v, want only a refusal with %q", got, want)
		}
	}
}

func TestCopyRejectsAKeyThatItCannotCreate(t *testing.T) {
	for _, other := range []struct{ account, input string }{
		{"111122223333", `{"MultiRegion": true}`},
		{"", `{"MultiRegion": true, "KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}`},
	} {
		u := newMapUser(t, 2)
		create := call(east, "CreateKey", "")
		create.Account, create.Input = other.account, json.RawMessage(other.input)
		key, _ := u.elsewhere(create)
		replicate := call(east, "ReplicateKey", key, "ReplicaRegion", west)
		replicate.Account = other.account
		u.click(key, replicate)
		if got := u.copy(false); got.Text != "" || !strings.Contains(got.Rejection, "only symmetric keys") {
			t.Errorf("for %v, the result is %+v, want a refusal", other, got)
		}
	}
}

// With 33% loss, the primary may learn late that the replica is Enabled, and then rejects the move.
func TestCopyRejectsARaceOnALossyLink(t *testing.T) {
	u := newMapUser(t, 309)
	random := rand.New(rand.NewPCG(209, 0))
	u.click("", call(east, "CreateKey", ""))
	for range 12 {
		u.clickAtRandom(random)
	}
	if got := u.copy(false); !strings.Contains(got.Rejection, "UpdatePrimaryRegion") {
		t.Errorf("the result is %+v, want a refusal at the move", got)
	}
}

// A copy that passes with one seed must also pass with another.
func TestRandomSessionsAreCopiedOrRejected(t *testing.T) {
	sessions := sizetest.Budget(t, 25)
	rejected := 0
	for seed := range uint64(sessions) {
		u := newMapUser(t, 100+seed)
		random := rand.New(rand.NewPCG(seed, 0))
		u.click("", call(east, "CreateKey", ""))
		for range 12 {
			u.clickAtRandom(random)
		}
		copied := u.copy(false)
		if copied.Rejection != "" {
			t.Logf("seed %d: %s", seed, copied.Rejection)
			rejected++
			continue
		}
		s, err := scenario.Parse("copy", copied.Text)
		if err != nil {
			t.Fatal(err)
		}
		var transcript strings.Builder
		report := scenario.Run(t.Context(), s, u.cluster.Backend, &transcript, scenario.Options{})
		if report.Verdict != scenario.Passed {
			t.Errorf("seed %d: the copy fails on the session's own cluster:\n%s", seed, &transcript)
		}
	}
	t.Logf("%d of %d sessions were refused", rejected, sessions)
	if rejected == sessions {
		t.Error("no session was copied")
	}
}

func (u *mapUser) clickAtRandom(random *rand.Rand) {
	regions := u.cluster.Regions()
	order := random.Perm(len(regions))
	a, b := regions[order[0]], regions[order[1]]
	node := fmt.Sprint(a, "/", 1+random.IntN(3))
	key := u.keys[0]
	keys, _ := u.cluster.Keys(u.Context(), 0)
	if random.IntN(3) == 0 || len(keys.Rows) == 0 {
		faults := []Action{
			do("partition", a, b), do("partition", node, a), do("kill", a), do("kill", node), do("pause", node),
			{Do: "delay", At: []string{a, b}, Latency: "5s"},
			{Do: "drop", At: []string{a, b}, P: 0.33},
			do("heal"), do("heal"), do("start", a), do("start", regions...),
		}
		u.click("", faults[random.IntN(len(faults))])
		return
	}
	primary := keys.Rows[0].Primary
	requests := []Action{call(primary, "ReplicateKey", key, "ReplicaRegion", a)}
	if keys.Rows[0].Members[order[0]] != nil {
		requests = []Action{
			call(primary, "UpdatePrimaryRegion", key, "PrimaryRegion", a), call(primary, "RotateKeyOnDemand", key),
			call(a, "DisableKey", key), call(a, "EnableKey", key), call(primary, "EnableKey", key),
		}
	}
	u.click(key, requests[random.IntN(len(requests))])
}

func TestOversizedScenarioNamesTheLimit(t *testing.T) {
	text := strings.NewReader(`{"text": "` + strings.Repeat("#", MaxBody) + `"}`)
	body := http.MaxBytesReader(nil, io.NopCloser(text), MaxBody)
	_, err := newMapUser(t, 1).h.Handle(t.Context(), "scenario", nil, body)
	if err == nil || !strings.Contains(err.Error(), "64 KiB") {
		t.Errorf("the error is %v, want one that names 64 KiB", err)
	}
}
