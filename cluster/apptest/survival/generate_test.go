package survival

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

const (
	east  = "us-east-1"
	west  = "eu-west-1"
	south = "ap-southeast-2"
)

var threeRegions = chaos.Shape{Regions: []string{east, west, south}, Nodes: 3}

func TestSchedulesAreFairAndHit(t *testing.T) {
	for seed := range uint64(60) {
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
			t.Fatalf("%+v: the schedule is unfair: %s\n%s", p, problem, s)
		}
		if got, want := s[0].String(), "throttle eu-west-1 attempts fair count 1 for "+s[0].For.String(); got != want {
			t.Fatalf("%+v: first fault = %q, want %q", p, got, want)
		}
		if s[1].Kind != chaos.Error {
			t.Fatalf("%+v: second fault = %v, want %v", p, s[1].Kind, chaos.Error)
		}
		for i, want := range []bool{true, true, false} {
			if got := isInitial(s[i]); got != want {
				t.Fatalf("%+v: isOpening(%s) = %t, want %t", p, s[i], got, want)
			}
		}
	}
}

func unfairness(p Plan, s chaos.Schedule) string {
	for _, region := range threeRegions.Regions {
		down := slices.ContainsFunc(s, func(f chaos.Fault) bool { return isOutage(f) && impaired(f) == region })
		if down != slices.Contains(p.SurviveOutage, region) {
			return "wrong outages in " + region
		}
	}
	s = slices.DeleteFunc(slices.Clone(s), isInitial)
	end := p.For
	for i, f := range s {
		if isOutage(f) {
			end += f.For - minOutage
		}
		if i >= p.required(s) && plannedEnd(f) > end {
			return f.String() + " ends too late"
		}
		if (f.Kind == chaos.Throttle || f.Kind == chaos.Error) && f.Attempts != rules.AttemptsFair {
			return f.String() + " hits retries"
		}
		for _, earlier := range s[:i] {
			a, b := impaired(earlier), impaired(f)
			if (isOutage(earlier) || isOutage(f)) && f.At < plannedEnd(earlier) {
				return f.String() + " overlaps " + earlier.String()
			}
			if a != "" && b != "" && a != b && f.At < earlier.At+earlier.For+recoveryTime {
				return f.String() + " is too soon after " + earlier.String()
			}
		}
	}
	return ""
}

func TestEachRegionMeetsEveryOutageWithSilenceLast(t *testing.T) {
	for seed := range uint64(50) {
		p := Plan{Seed: seed, For: time.Second, SurviveOutage: []string{west, east}, HangLimit: 4 * time.Second}
		s := p.Generate(threeRegions, east)
		var got []string
		for _, f := range s[2:p.required(s)] {
			got = append(got, kindName(f))
		}
		if len(got) != 9 || p.required(s) != len(s) || s[len(s)-1].For != p.HangLimit {
			t.Fatalf("seed %d:\n%s", seed, s)
		}
		slices.Sort(got[1:4])
		slices.Sort(got[5:8])
		want := []string{"outage of us-east-1 (errors)"} // in case the command exits early
		for _, region := range []string{west, east} {
			for _, form := range []string{"closed connections", "errors", "killed nodes", "silence"} {
				want = append(want, fmt.Sprintf("outage of %s (%s)", region, form))
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d:\n%s", seed, s)
		}
	}
}

func TestLongRunVisitsEveryRegion(t *testing.T) {
	s := Plan{For: 10 * time.Minute, SurviveOutage: []string{east}}.Generate(threeRegions, east)
	var phases []string
	var longest time.Duration
	for _, f := range s {
		if region := impaired(f); region != "" {
			phases = append(phases, region)
		}
		if f.Mode == rules.ModeFail {
			longest = max(longest, f.For)
		}
	}
	phases = slices.Compact(phases)
	if !slices.Equal(phases[:5], []string{east, west, east, south, east}) || longest < 12*time.Second {
		t.Errorf("the turns are %v, and the longest outage takes %v", phases, longest)
	}
}

func TestSelectedKinds(t *testing.T) {
	for _, kinds := range [][]chaos.Kind{{chaos.Latency}, {chaos.Error, chaos.Rotate}, {chaos.Outage}} {
		s := Plan{Seed: 1, For: time.Minute, Kinds: kinds}.Generate(threeRegions, east)
		seen := map[chaos.Kind]bool{}
		for _, f := range s {
			if isOutage(f) {
				f.Kind = chaos.Outage
			}
			seen[f.Kind] = true
		}
		if len(seen) != len(kinds) || slices.ContainsFunc(kinds, func(k chaos.Kind) bool { return !seen[k] }) {
			t.Errorf("the schedule has the kinds %v, want exactly %v:\n%s", seen, kinds, s)
		}
	}
}

func TestOutagesThatNeedNotBeSurvivedBeginShort(t *testing.T) {
	s := Plan{For: 10 * time.Second, Kinds: []chaos.Kind{chaos.Outage}}.Generate(threeRegions, east)
	for _, f := range s[:3] {
		if !isOutage(f) || f.For > 2500*time.Millisecond {
			t.Errorf("retries cannot outlast %s", f)
		}
	}
}

func TestInitialFaultEndsBeforeAnotherRegionGoesDown(t *testing.T) {
	for _, c := range []struct {
		plan Plan
		want time.Duration
	}{
		{Plan{For: time.Minute}, phaseLength},
		{Plan{For: time.Minute, SurviveOutage: []string{east}}, phaseLength},
		{Plan{For: time.Minute, SurviveOutage: []string{east, west}}, initialWait},
		{Plan{For: time.Second}, time.Second},
	} {
		if got := c.plan.initialFaults(east)[0].For; got != c.want {
			t.Errorf("%+v: %v, want %v", c.plan, got, c.want)
		}
	}
}

func TestPlayer(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		schedule string
		takes    time.Duration // each fault
		onTime   bool
		required int
		length   time.Duration
		want     string // the beginnings
	}{
		"a schedule keeps its times": {
			"0s kill us-east-1 for 1s;7s outage eu-west-1 for 1s", 10 * time.Second, true, 0, never, "0s 7s",
		},
		"the next Region waits for a slow restart": {
			"0s kill us-east-1/1 for 1s;7s error eu-west-1 for 1s;8s latency eu-west-1 by 1s for 1s",
			10 * time.Second, false, 0, never, "0s 15s 16s",
		},
		"outages keep their pause": {
			"0s kill us-east-1 for 1s;3s outage us-east-1 for 1s", 10 * time.Second, false, 0, never, "0s 11s",
		},
		"a short silence brings the rest forward": {
			"0s outage us-east-1 mode hang for 15s;16s error us-east-1 for 1s", 2 * time.Second, false, 0, never, "0s 3s",
		},
		"only required faults run after the end": {
			"0s outage us-east-1 for 1s;2s outage us-east-1 for 1s;4s error us-east-1 for 1s",
			time.Second, false, 2, time.Second, "0s 2s",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &player{firstRequestAt: time.Now()}
			p.inject = func(_ context.Context, f chaos.Fault) injection {
				begin := p.now()
				time.Sleep(c.takes)
				return injection{Fault: f, begin: begin}
			}
			if c.onTime {
				p.playOnTime(t.Context(), schedule(t, c.schedule), 0)
			} else {
				p.playPhases(t.Context(), schedule(t, c.schedule), east, c.required, c.length)
			}
			var got []string
			for _, f := range p.wait() {
				got = append(got, f.begin.String())
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("%s: faults began at %v, want %s", name, got, c.want)
			}
		})
	}
}

func TestOnlyANoticedInitialFaultNeedsRecovery(t *testing.T) {
	for absorbed, want := range map[bool]time.Duration{true: time.Second, false: recoveryTime} {
		synctest.Test(t, func(t *testing.T) {
			p := &player{firstRequestAt: time.Now()}
			p.inject = func(_ context.Context, f chaos.Fault) injection { return injection{Fault: f, begin: p.now()} }
			<-p.launch(true, func() injection { return injection{absorbed: absorbed} })
			p.playPhases(t.Context(), schedule(t, "1s outage eu-west-1 for 1s"), east, 1, time.Minute)
			if done := p.wait(); len(done) != 1 || done[0].begin != want {
				t.Errorf("absorbed %t: got %v, want one fault at %v", absorbed, done, want)
			}
		})
	}
}

// schedule parses faults that are separated by semicolons.
func schedule(t *testing.T, text string) chaos.Schedule {
	t.Helper()
	s, err := chaos.ParseSchedule(strings.ReplaceAll(text, ";", "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A report's command to reproduce it relies on the seed.
func TestSeedFixesTheSchedule(t *testing.T) {
	const want = `
0s       throttle us-east-1 attempts fair count 1 for 15s
0s       error us-east-1 attempts fair count 1 for 15s
500ms    outage us-east-1 mode refuse for 15s
15.85s   kill us-east-1 for 15s
32.23s   outage us-east-1 mode fail for 15s
47.97s   outage us-east-1 mode hang for 15s
1m3.67s  kill us-east-1/leader for 1.95s
1m3.67s  latency us-east-1 by 150ms for 1.97s
1m3.99s  cut us-east-1 ap-southeast-2 for 1.54s
1m6.01s  throttle us-east-1 p 0.4 attempts fair for 1.74s
1m6.06s  cut us-east-1 eu-west-1 for 2.14s
1m7.4s   kill us-east-1/3 for 1.71s
1m8.32s  error us-east-1 p 0.5 attempts fair for 2.38s
1m8.88s  cut us-east-1 eu-west-1 for 1.82s
1m15.7s  isolate eu-west-1/leader for 1.7s
1m15.7s  error eu-west-1 p 0.4 attempts fair for 1.61s
1m17.36s cut eu-west-1 ap-southeast-2 for 1.34s
`
	p := Plan{Seed: 7, For: 24 * time.Second, SurviveOutage: []string{east}}
	got := "\n" + p.Generate(threeRegions, east).String()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("schedule of seed 7 (-want +got):\n%s", diff)
	}
	for _, f := range p.Generate(chaos.Shape{Regions: []string{east}, Nodes: 2}, east) {
		if f.Kind == chaos.Cut || strings.Contains(f.Places[0], "/") {
			t.Errorf("one Region of two nodes cannot survive %s", f)
		}
	}
}
