package playground

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// visitor simulates a user of the web console.
type visitor struct {
	*testing.T
	*Playground
}

// request sends a console API request, requires status 200, and decodes the response into out
// unless it is nil.
func (v visitor) request(path, body string, out any) {
	v.Helper()
	status, response := v.Serve(v.Context(), path, []byte(body))
	if status != http.StatusOK {
		v.Fatalf("%s %s: %d %s", path, body, status, response)
	}
	if out != nil {
		if err := json.Unmarshal(response, out); err != nil {
			v.Fatalf("%s: %v", path, err)
		}
	}
}

// liveState is the decoded response of the console's "live" endpoint.
type liveState struct {
	Status struct{ Value view.Status }
	Keys   struct{ Value view.Keys }
	Lesson struct{ Value lesson.Lesson }
	Events struct{ Value page.FeedDelta }
}

// waitFor polls the console until cond is true, and fails the test after 600 attempts.
func (v visitor) waitFor(what string, cond func(*liveState) bool) (s liveState) {
	v.Helper()
	for range 600 {
		s = liveState{}
		if v.request("live", "", &s); cond(&s) {
			return s
		}
		time.Sleep(100 * time.Millisecond)
	}
	v.Fatalf("timed out waiting until %s: keys %+v, at part %d, %s %s", what, s.Keys.Value.Rows, s.Lesson.Value.PartIndex, s.Lesson.Value.Verdict, s.Lesson.Value.Reason)
	return s
}

// visit runs do against a new Playground in a synctest bubble, where sleeping takes no real time.
func visit(t *testing.T, do func(visitor)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p, err := New(ctx)
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() { defer close(done); p.Run(ctx) }()
		do(visitor{t, p})
		cancel()
		<-done
	})
}

// TestPartitionAndHeal checks that the console shows a new replica as pending during a partition,
// and as enabled after the link heals.
func TestPartitionAndHeal(t *testing.T) {
	visit(t, func(v visitor) {
		cell := func(s *liveState, region int) *view.KeyCell { return s.Keys.Value.Rows[0].Members[region] }
		s := v.waitFor("the first replica is enabled", func(s *liveState) bool { return cell(s, 1) != nil && cell(s, 1).State == "Enabled" })
		key := s.Keys.Value.Rows[0].Key
		v.request("act", `{"do":"partition","at":["us-east-1","ap-southeast-2"]}`, nil)
		v.request("act", fmt.Sprintf(`{"do":"call","call":"ReplicateKey","at":["us-east-1"],"input":{"KeyId":%q,"ReplicaRegion":"ap-southeast-2"}}`, key), nil)
		v.waitFor("the second replica is pending", func(s *liveState) bool {
			return cell(s, 2) != nil && cell(s, 2).Requested && len(s.Status.Value.PendingLinks) == 1 && len(s.Status.Value.Faults) == 1
		})
		v.request("act", `{"do":"heal","at":[]}`, nil)
		v.waitFor("the second replica is enabled and all Regions have converged", func(s *liveState) bool {
			return cell(s, 2) != nil && cell(s, 2).State == "Enabled" && len(s.Status.Value.PendingLinks) == 0 && !s.Keys.Value.Rows[0].Differs
		})
		var c view.Comparison
		if v.request("key?id="+key, "", &c); len(c.States) != 3 || len(c.Behind) > 0 {
			t.Errorf("key details: %+v", c)
		}
	})
}

// advanceTo steps through a lesson one page at a time, up to the page with the given index.
func (v visitor) advanceTo(to int) {
	v.Helper()
	for part := range to + 1 {
		v.request(fmt.Sprint("next?part=", part), "{}", nil)
		v.waitFor(fmt.Sprint("the lesson reaches part ", part), func(s *liveState) bool { return s.Lesson.Value.PartIndex >= part && s.Lesson.Value.Waiting })
	}
}

// TestLesson starts a lesson while another scenario is running, completes its task manually, and
// checks that the simulation stays usable afterwards.
func TestLesson(t *testing.T) {
	sizetest.Slow(t)
	visit(t, func(v visitor) {
		v.request("play?name=three-hours-behind", "", nil)
		v.waitFor("the scenario has started", func(s *liveState) bool { return len(s.Lesson.Value.Steps) > 0 })
		v.request("play?name=replica-stuck-in-creating", "", nil)
		v.advanceTo(2)
		s := v.waitFor("the question is shown", func(s *liveState) bool { return s.Lesson.Value.Waiting })
		if len(s.Status.Value.Faults) != 1 || len(s.Status.Value.PendingLinks) > 0 {
			t.Errorf("before the question is answered: faults %+v, pending replication %+v; want one fault and nothing pending", s.Status.Value.Faults, s.Status.Value.PendingLinks)
		}
		v.advanceTo(5)
		time.Sleep(10 * time.Minute)
		s = v.waitFor("the lesson is still waiting", func(s *liveState) bool { return s.Lesson.Value.Waiting && len(s.Status.Value.PendingLinks) == 1 })
		if !s.Lesson.Value.Parts[5].IsTask {
			t.Errorf("the lesson waits at %+v, want a task", s.Lesson.Value.Parts[5])
		}
		v.request("act", `{"do":"heal","at":["us-east-1","eu-west-1"]}`, nil)
		s = v.waitFor("the scenario has ended", func(s *liveState) bool { return !s.Lesson.Value.Playing })
		l := s.Lesson.Value
		decrypted := slices.ContainsFunc(l.Steps, func(s scenario.Step) bool { return s.Summary != nil && s.Summary.Text == `Plaintext: "dHdvIGxhbXBz"` })
		if l.Verdict != scenario.Passed || !decrypted {
			t.Errorf("verdict %s: %s; plaintext recovered: %v", l.Verdict, l.Reason, decrypted)
		}
		if rows := s.Keys.Value.Rows; len(rows) != 1 || s.Lesson.Value.Names[rows[0].Key] != "orders" {
			t.Errorf("got %d keys with names %v, want one key named orders", len(rows), s.Lesson.Value.Names)
		}
		v.request("act", `{"do":"kill","at":["us-east-1/1"]}`, nil)
		v.waitFor("another node is the leader", func(s *liveState) bool { return s.Status.Value.Regions[0].Leader == "us-east-1/2" })
	})
}

// TestHistory checks that the console's history has one line per event and omits the scenario
// runner's probe requests.
func TestHistory(t *testing.T) {
	visit(t, func(v visitor) {
		v.request("play?name=replica-stuck-in-creating", "", nil)
		v.advanceTo(6 - 1)
		v.request("next?part=6", "{}", nil) // skip the task, so that the scenario heals the link itself
		s := v.waitFor("the scenario has ended", func(s *liveState) bool { return !s.Lesson.Value.Playing && len(s.Status.Value.Faults) == 0 })
		var got []string
		for _, line := range s.Events.Value.List {
			var n page.HistoryEntry
			if err := json.Unmarshal(line, &n); err != nil {
				t.Fatal(err)
			}
			if n.Sentence != "" {
				got = append(got, n.Sentence)
			}
			if n.Heading != "" {
				got = append(got, n.Region+": "+n.Heading)
			}
		}
		want := []string{
			"us-east-1 created {key}", "The link between us-east-1 and eu-west-1 is partitioned", "us-east-1 began to replicate {key} to eu-west-1",
			"DescribeKey in eu-west-1 failed with NotFoundException",
			"Decrypt in eu-west-1 failed with AccessDeniedException",
			"The link between us-east-1 and eu-west-1 is healed", "The replica of {key} was created in eu-west-1",
			"The replica of {key} is Creating in eu-west-1",
			"us-east-1: CreateKey; now Enabled PRIMARY", "us-east-1: ReplicateKey to eu-west-1",
			"eu-west-1: replica is Creating", "eu-west-1: replica is Enabled",
		}
		slices.Sort(want)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("the history is\n%s", strings.Join(got, "\n"))
		}
	})
}

// TestIdleTimeoutAndSkippedTask checks that an unwatched scenario stops, and that a scenario
// performs a task that the viewer skips.
func TestIdleTimeoutAndSkippedTask(t *testing.T) {
	visit(t, func(v visitor) {
		v.request("play?name=single-region-keys-stay-home", "", nil)
		time.Sleep(time.Hour)
		if l := v.waitFor("the unwatched scenario has stopped", func(s *liveState) bool { return !s.Lesson.Value.Playing }).Lesson.Value; l.Verdict != scenario.Stopped {
			t.Errorf("verdict %s: %s", l.Verdict, l.Reason)
		}
		v.request("play?name=single-region-keys-stay-home", "", nil)
		last := len(v.waitFor("the restarted scenario is waiting", func(s *liveState) bool { return s.Lesson.Value.Waiting }).Lesson.Value.Parts) - 1
		v.advanceTo(last)
		v.request("next", "{}", nil)
		s := v.waitFor("the scenario has disabled the key and ended", func(s *liveState) bool {
			return !s.Lesson.Value.Playing && s.Keys.Value.Rows[0].Members[0].State == "Disabled"
		})
		if l := s.Lesson.Value; l.Verdict != scenario.Passed {
			t.Errorf("verdict %s: %s", l.Verdict, l.Reason)
		}
		v.request("leave", "{}", nil)
		v.waitFor("no scenario is loaded", func(s *liveState) bool { return s.Lesson.Value.Name == "" })
	})
}

// TestInvalidRequests checks that malformed console requests return a JSON error.
func TestInvalidRequests(t *testing.T) {
	visit(t, func(v visitor) {
		for path, body := range map[string]string{
			"act": `{"do":"purge","at":[]}`, "play?name=mine": "in nowhere Dance", "key?id=none": "", "elsewhere": "", "live?%": "",
		} {
			if status, response := v.Serve(v.Context(), path, []byte(body)); status == http.StatusOK || !strings.Contains(string(response), `"error":"`) {
				t.Errorf("%s %s: response = %d %s, want a rejection with an error in JSON",
					path, body, status, response)
			}
		}
	})
}
