package integration_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func (a api) history(since time.Time) []faultlog.Entry {
	a.t.Helper()
	c := controlapi.Client{URL: a.url, HTTP: a.http}
	h, err := c.FaultHistory(a.t.Context(), since)
	kmstest.OK(a.t, err)
	return h.Entries
}

func TestHistoryHasTheTimesOfEveryFault(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, _ *bubbletest.Cluster, a api) {
		const link = `"a": "us-east-1", "b": "eu-west-1"`
		const pair = "eu-west-1,us-east-1"
		const stopped = "stopped:eu-west-1/1 stopped:eu-west-1"
		for _, c := range []struct{ begin, body, end, want string }{
			{"POST /partitions", `{"regions": ["us-east-1", "eu-west-1"]}`, "POST /heal", "partition:" + pair},
			{"POST /faults", `{"kind": "drop", "probability": 1, "for": "3s", ` + link + `}`, "", "drop:" + pair},
			{"POST /rules", `{"effect": "error"}`, "DELETE /rules/r1", "r1"},
			{"POST /rules", `{"effect": "error", "for": "3s"}`, "", "r2"},
			{"PUT /lag", `{"latency": "1s"}`, "DELETE /lag", "lag"},
			{"PUT /throttle", `{"profile": "aws"}`, "DELETE /faults/throttle", "throttle"},
			{"PUT /consistency", `{"window": "1s"}`, "DELETE /consistency", "consistency"},
			{"POST /replication/pause", `{"region": "eu-west-1"}`, "POST /replication/resume", "sync-paused:eu-west-1"},
			{"POST /nodes/kill", `{"nodes": ["eu-west-1/1"]}`, "POST /regions/eu-west-1/start", stopped},
			{"POST /regions/eu-west-1/stop", `{}`, "POST /heal", stopped},
		} {
			send := func(route, body string) {
				method, path, _ := strings.Cut(route, " ")
				api := controlapi.Client{URL: a.url, HTTP: a.http}
				kmstest.OK(t, api.Do(t.Context(), method, path, jsonText(body), nil))
			}
			start := time.Now()
			send(c.begin, c.body)
			injected := time.Now()
			time.Sleep(3 * time.Second)
			healing := time.Now()
			if c.end == "" {
				healing = start.Add(3 * time.Second)
			} else {
				send(c.end, "{}")
			}
			healed := time.Now()
			time.Sleep(time.Second)
			var ids []string
			for _, e := range a.history(start) {
				ids = append(ids, e.ID)
				if e.Begin.Before(start) || e.Begin.After(injected) {
					t.Errorf("%s began at %v, want between %v and %v", e.ID, e.Begin, start, injected)
				}
				if e.End.Before(healing) || e.End.After(healed) {
					t.Errorf("%s ended at %v, want between %v and %v", e.ID, e.End, healing, healed)
				}
			}
			if got := strings.Join(ids, " "); got != c.want {
				t.Errorf("%s: the history has %q, want %q", c.begin, got, c.want)
			}
		}
		a.want("GET /fault-history?since=yesterday", "", 400, "since must be a time")
	})
}

type jsonText string

func (j jsonText) MarshalJSON() ([]byte, error) { return []byte(j), nil }

func TestHistoryHasOperatorActionsAndSurvivesReset(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		ctx := t.Context()
		const account = "000000000000"
		var created struct{ KeyMetadata struct{ KeyID string } }
		create := &kmsapi.CreateKeyRequest{MultiRegion: new(true)}
		kmstest.OK(t, c.Client().Call(ctx, east, account, "CreateKey", create, &created))
		key := created.KeyMetadata.KeyID
		replicate := &kmsapi.ReplicateKeyRequest{KeyId: &key, ReplicaRegion: new(west)}
		kmstest.OK(t, c.Client().Call(ctx, east, account, "ReplicateKey", replicate, nil))
		a.want("POST /converge", "", 204, "")
		a.want("POST /clock/advance", `{"by": "1d"}`, 200, "")
		// These bypass the gateway, as CLI commands and chaos runs do.
		kmstest.OK(t, c.Kill(ctx, east+"/1"))
		_, err := c.ForcePromote(ctx, client.KeyName{ID: key}, west, false)
		kmstest.OK(t, err)
		_, err = c.FenceLost(ctx, east, operate.FenceOptions{})
		kmstest.OK(t, err)
		a.want("POST /rules", `{"effect": "error"}`, 201, "")
		a.want("POST /partitions", `{"regions": ["us-east-1", "eu-west-1"]}`, 201, "")
		a.want("POST /reset", "", 204, "")

		entries := a.history(time.Time{})
		var kinds []fault.Kind
		for _, e := range entries {
			kinds = append(kinds, e.Kind)
			if e.Active() || e.Error != "" {
				t.Errorf("%s is active or failed: %s", e.Text, e.Error)
			}
		}
		want := []fault.Kind{"clock", "stopped", "stopped", "force-promote", "fence", "request", "partition", "reset"}
		if !slices.Equal(kinds, want) {
			t.Fatalf("the history has %q, want %q", kinds, want)
		}
		if promote := entries[3]; entries[0].Span != 24*time.Hour || promote.Key != key || promote.A != west {
			t.Errorf("the actions lack their details: %+v, %+v", entries[0], promote)
		}
	})
}

func TestHistoryNoticesANodeThatStartedByItself(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		kmstest.OK(t, c.Stop(t.Context(), east+"/1"))
		time.Sleep(time.Minute)
		started := time.Now().Truncate(time.Millisecond)
		kmstest.OK(t, c.StartNode(t.Context(), east+"/1"))
		time.Sleep(time.Minute)
		entries := a.history(time.Time{})
		if len(entries) != 2 || !entries[0].End.Equal(started) || !entries[1].End.Equal(started) {
			t.Errorf("got %+v, want the node's and the Region's outage to end at %v", entries, started)
		}
	})
}
