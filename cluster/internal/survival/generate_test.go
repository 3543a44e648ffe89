package survival

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
)

const (
	east  = "us-east-1"
	west  = "eu-west-1"
	south = "ap-southeast-2"
)

var threeRegions = chaos.Shape{Regions: []string{east, west, south}, Nodes: 3}

func TestSchedulesAreFairAndHit(t *testing.T) {
	for seed := range uint64(240) {
		p := Plan{Seed: seed, For: 15 * time.Second, SurviveOutage: threeRegions.Regions[:seed%4]}
		if seed%5 == 0 {
			p.For = 5 * time.Minute
		}
		s := p.Generate(threeRegions, west)
		parsed, err := chaos.ParseSchedule(s.String())
		if err != nil || parsed.String() != p.Generate(threeRegions, west).String() {
			t.Fatalf("%+v: the schedule does not repeat: %v\n%s", p, err, s)
		}
		if problem := unfairness(p, s); problem != "" {
			t.Fatalf("%+v: %s\n%s", p, problem, s)
		}
		if p.SurviveOutage = nil; impaired(p.Generate(threeRegions, west)[0]) != west {
			t.Fatalf("%+v: the first fault misses the program's Region", p)
		}
	}
}

func unfairness(p Plan, s chaos.Schedule) string {
	for _, region := range threeRegions.Regions {
		down := slices.ContainsFunc(s, func(f chaos.Fault) bool { return takesDown(f, region) })
		if down != slices.Contains(p.SurviveOutage, region) {
			return "wrong outages in " + region
		}
	}
	for i, f := range s {
		if f.At+f.For > p.For {
			return f.String() + " ends too late"
		}
		if (f.Kind == chaos.Throttle || f.Kind == chaos.Error) && f.Attempts != rules.AttemptsFirst {
			return f.String() + " hits retries"
		}
		for _, earlier := range s[:i] {
			a, b := impaired(earlier), impaired(f)
			if a != "" && b != "" && a != b && f.At < earlier.At+earlier.For+recovery {
				return f.String() + " is too soon after " + earlier.String()
			}
		}
	}
	return ""
}

func TestShortRunHasEveryFormOfOutage(t *testing.T) {
	for seed := range uint64(100) {
		forms := map[string]bool{}
		s := Plan{Seed: seed, For: 15 * time.Second, SurviveOutage: []string{east}}.Generate(threeRegions, east)
		for _, f := range s {
			if isOutage(f) {
				forms[f.Mode] = true
			}
		}
		if len(forms) != 4 {
			t.Fatalf("seed %d:\n%s", seed, s)
		}
	}
}

func TestNextRegionWaitsForAnOverrunningFault(t *testing.T) {
	s := chaos.Schedule{fault(t, "0s kill us-east-1 for 1s"), fault(t, "7s outage eu-west-1 for 1s")}
	for fair, want := range map[bool]time.Duration{true: 15 * time.Second, false: 7 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			zero := time.Now()
			done := play(t.Context(), s, zero, fair, func(_ context.Context, f chaos.Fault) injection {
				begin := time.Since(zero)
				<-time.After(10 * time.Second)
				return injection{Fault: f, begin: begin}
			})
			if len(done) != 2 || done[1].begin != want {
				t.Errorf("fair %t: got %v, want the second fault at %v", fair, done, want)
			}
		})
	}
}

func fault(t *testing.T, line string) chaos.Fault {
	t.Helper()
	s, err := chaos.ParseSchedule(line)
	if err != nil {
		t.Fatal(err)
	}
	return s[0]
}
