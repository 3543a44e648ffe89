package virtual

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/replication"
)

func TestDuplicateQueuesPacketTwice(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	duplicate := world.Fault{Kind: world.Duplicate, From: "us-east-1", To: "eu-west-1", P: 1}
	if err := w.Fault(t.Context(), duplicate); err != nil {
		t.Fatal(err)
	}
	before := len(w.inFlight)
	w.enqueue(packet{src: w.region("us-east-1"), dst: w.region("eu-west-1")})
	if added := len(w.inFlight) - before; added != 2 {
		t.Errorf("%d packets were queued, want 2", added)
	}
}

func TestHealSparesOtherLinks(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1", "sa-east-1"}, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	for _, to := range []string{"eu-west-1", "sa-east-1"} {
		if err := w.Fault(t.Context(), world.Fault{Kind: world.Partition, From: "us-east-1", To: to}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Heal(t.Context(), "us-east-1", "eu-west-1"); err != nil {
		t.Fatal(err)
	}
	if len(w.faults) != 1 || w.faults[0].To != "sa-east-1" {
		t.Errorf("got the faults %+v, want only the partition from sa-east-1", w.faults)
	}
}

func TestJitterSpreadsArrivals(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	delay := world.Fault{Kind: world.Delay, From: "us-east-1", To: "eu-west-1", Latency: time.Minute, Jitter: time.Second}
	if err := w.Fault(t.Context(), delay); err != nil {
		t.Fatal(err)
	}
	var deviations []time.Duration
	for range 20 {
		w.enqueue(packet{src: w.region("us-east-1"), dst: w.region("eu-west-1")})
		deviations = append(deviations, w.inFlight[len(w.inFlight)-1].at-w.time()-w.options.Latency-delay.Latency)
	}
	least, most := slices.Min(deviations), slices.Max(deviations)
	if least < -delay.Jitter || least >= 0 {
		t.Errorf("the shortest delay deviates by %v, want a value in [%v, 0)", least, -delay.Jitter)
	}
	if most <= 0 || most > delay.Jitter {
		t.Errorf("the longest delay deviates by %v, want a value in (0, %v]", most, delay.Jitter)
	}
}

func TestDropAffectsPrecheck(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	drop := world.Fault{Kind: world.Drop, From: "us-east-1", To: "eu-west-1", P: 1}
	if err := w.Fault(t.Context(), drop); err != nil {
		t.Fatal(err)
	}
	sender := relayNotifier{w.region("us-east-1").leader()}
	agreed, rejection := sender.Precheck(t.Context(), "eu-west-1", replication.PrecheckRequest{})
	if agreed || rejection != nil {
		t.Errorf("got a response: agreed %v, error %v", agreed, rejection)
	}
}

func TestHealEndsDelayOfPacketsInFlight(t *testing.T) {
	w, err := New(Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	delay := world.Fault{Kind: world.Delay, From: "us-east-1", To: "eu-west-1", Latency: time.Minute}
	if err := w.Fault(t.Context(), delay); err != nil {
		t.Fatal(err)
	}
	w.enqueue(packet{src: w.region("us-east-1"), dst: w.region("eu-west-1")})
	if err := w.Heal(t.Context(), "us-east-1", "eu-west-1"); err != nil {
		t.Fatal(err)
	}
	if wait := w.inFlight[len(w.inFlight)-1].at - w.time(); wait != w.options.Latency {
		t.Errorf("the packet arrives in %v, want %v", wait, w.options.Latency)
	}
}
