package main

import (
	"maps"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
)

func TestCountRaces(t *testing.T) {
	const from, to, third = "us-east-1", "eu-west-1", "ap-southeast-2"
	w := &simulation{began: time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), log: &nodeLog{}}
	at := func(second int64) time.Time { return w.began.Add(time.Duration(second) * time.Second) }
	logged := func(second int64, region, eventType string) event {
		e := &timeline.Entry{}
		e.Key, e.Region, e.Type = "key", region, eventType
		e.Time = at(second).Format(time.RFC3339)
		e.Data = []byte(`{"record": {"handoff": {"to": "eu-west-1"}}}`)
		return event{e, at(second)}
	}
	request := func(second int64, region, operation string) history.Entry {
		r := history.Entry{Region: region, Operation: operation, Outcome: history.OK}
		r.Request.Key = "key"
		r.Start, r.End = second*1e9, (second+2)*1e9
		return r
	}
	partition := func(begin, end int64, regions ...string) chaos.Applied {
		return chaos.Applied{Fault: chaos.Fault{Kind: chaos.Cut, Places: regions}, Begin: begin * 1e9, End: end * 1e9}
	}
	w.events = []event{
		logged(10, from, "HandoffBegun"), logged(30, from, "PrimaryRelinquished"), logged(60, from, "Thawed"),
		logged(4, to, "ReplicaCreated"), logged(20, to, "Frozen"), logged(50, to, "PrimaryTaken"),
		logged(51, to, "Thawed"), logged(52, to, "HandoffBegun"),
	}
	w.log.lines = []logLine{
		{at: at(1), node: to + "/1", text: "msg=leading term=1"},
		{at: at(15), node: to + "/2", text: "the process dies"},
		{at: at(25), node: to + "/1", text: "no longer leading"},
		{at: at(35), node: to + "/1", text: "the process dies"},
	}
	requests := []history.Entry{
		request(0, from, "ReplicateKey"), request(3, from, "ReplicateKey"), request(5, from, "ReplicateKey"),
		request(15, to, "DisableKey"), request(25, to, "DescribeKey"), request(35, third, "DisableKey"),
		request(55, from, "DisableKey"), request(65, from, "DisableKey"),
	}
	faults := []chaos.Applied{partition(11, 19, from, to), partition(31, 49, from, to), partition(31, 49, from, third), partition(51, 59, from, to)}

	got := w.countRaces(requests, faults)
	if len(got) != 21 {
		t.Errorf("got %d kinds of race, want five for each step and one for ReplicateKey", len(got))
	}
	maps.DeleteFunc(got, func(_ string, count int) bool { return count == 0 })
	want := map[string]int{
		"ReplicateKey returns before its replica exists":        2,
		"handoff step 1 proposal: request to the new primary":   1,
		"handoff step 2 consent: new primary loses its leader":  1,
		"handoff step 3 offer: partition beyond the time limit": 1,
		"handoff step 4 takeover: request to the old primary":   1,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
