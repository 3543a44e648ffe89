package ticket

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Two gateways begin and end attempts at random, and their tickets reach a node in any order. An attempt is
// overtaken exactly if it had ended before its gateway issued a ticket that the node has seen.
func TestOvertaken(t *testing.T) {
	type attempt struct {
		ticket       Ticket
		gateway      int
		began, ended int // steps; ended is 0 while the gateway waits
	}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var gateways [2]Issuer
		var newestSeen [2]int
		var node Ledger
		var attempts []*attempt
		for step := 1; step <= 200; step++ {
			g := random.IntN(2)
			attempts = append(attempts, &attempt{ticket: gateways[g].Begin(nil), gateway: g, began: step})
			if a := attempts[random.IntN(step)]; a.ended == 0 {
				gateways[a.gateway].End(a.ticket, random.IntN(2) == 0)
				a.ended = step
			}
			seen := attempts[random.IntN(step)]
			node.Note(Parse(seen.ticket.String()))
			newestSeen[seen.gateway] = max(newestSeen[seen.gateway], seen.began)

			for _, a := range attempts {
				want := a.ended != 0 && a.ended < newestSeen[a.gateway]
				if got := node.Overtaken(a.ticket); got != want {
					t.Fatalf("seed %d, step %d: attempt %d is overtaken: %t, want %t", seed, step, a.began, got, want)
				}
			}
		}
	}
}

func TestManyFailuresBehindSlowWrite(t *testing.T) {
	var gateway Issuer
	slow := gateway.Begin(nil)
	first := gateway.Begin(nil)
	gateway.End(first, false)
	for range 10_000 {
		gateway.End(gateway.Begin(nil), false)
	}
	text := gateway.Begin(nil).String()
	if len(text) > 32 {
		t.Errorf("the ticket has %d characters, want at most 32", len(text))
	}

	var node Ledger
	node.Note(Parse(text))
	if node.Overtaken(slow) {
		t.Error("the write that the gateway still waits for is overtaken")
	}
	if !node.Overtaken(first) {
		t.Error("the first failed write can still take effect")
	}
}

func TestBeginGivesUpDisconnectedClients(t *testing.T) {
	var gateway Issuer
	left := false
	var abandoned []Ticket
	for range 2 * maxPolled {
		abandoned = append(abandoned, gateway.Begin(&Client{Closed: func() bool { return left }}))
	}
	left = true
	later := gateway.Begin(nil)

	var node Ledger
	node.Note(later)
	for _, a := range abandoned {
		if !node.Overtaken(a) {
			t.Errorf("attempt %d can still take effect", a.number())
		}
		gateway.End(a, false)
	}
	if overtook := gateway.End(later, true); !overtook {
		t.Error("End does not report that the later write overtook others")
	}
}

// Begin gives up exactly the clients that have left and follow fewer than maxPolled connected ones.
func TestBeginPollsOldestClients(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var gateway Issuer
		left := make([]bool, random.IntN(4*maxPolled))
		var tickets []Ticket
		for i := range left {
			tickets = append(tickets, gateway.Begin(&Client{Closed: func() bool { return left[i] }}))
			gateway.End(gateway.Begin(nil), true) // a gap between the spans
		}
		for i := range left {
			left[i] = random.IntN(3) == 0
		}
		var node Ledger
		node.Note(gateway.Begin(nil))

		connected := 0
		for i, attempt := range tickets {
			if got, want := node.Overtaken(attempt), left[i] && connected < maxPolled; got != want {
				t.Errorf("seed %d: client %d, after %d connected ones, is given up: %t, want %t", seed, i, connected, got, want)
			}
			if !left[i] {
				connected++
			}
		}
	}
}

func TestBeginDropsOvertakenWrite(t *testing.T) {
	for _, tc := range []struct {
		name                        string
		delay                       time.Duration
		closed, otherWrite, dropped bool
	}{
		{name: "overtaken", delay: time.Second, closed: true, otherWrite: true, dropped: true},
		{name: "not overtaken", delay: time.Second, closed: true},
		{name: "still connected", delay: time.Second, otherWrite: true},
		{name: "half-closed", delay: time.Millisecond, closed: true, otherWrite: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var gateway Issuer
				c := &Client{Arrived: time.Now(), Closed: func() bool { return tc.closed }}
				time.Sleep(tc.delay)
				if tc.otherWrite {
					gateway.Begin(nil)
				}
				if dropped := gateway.Begin(c).number() == 0; dropped != tc.dropped {
					t.Errorf("the write was dropped: %t, want %t", dropped, tc.dropped)
				}
			})
		})
	}
}

func TestHalfClosedClientMayFinish(t *testing.T) {
	for _, takes := range []time.Duration{halfCloseGrace / 2, 2 * halfCloseGrace} {
		synctest.Test(t, func(t *testing.T) {
			var gateway Issuer
			var node Ledger
			first := gateway.Begin(&Client{Arrived: time.Now(), Closed: func() bool { return true }})
			for range 2 {
				go func() { node.Note(gateway.Begin(nil)) }()
			}
			time.Sleep(takes)
			if got, want := node.Overtaken(first), takes > halfCloseGrace; got != want {
				t.Errorf("after %v, the write is overtaken: %t, want %t", takes, got, want)
			}

			gateway.End(first, true)
			synctest.Wait()
			if !node.Overtaken(first) {
				t.Error("later writes still wait for an attempt that has ended")
			}
		})
	}
}

func TestDecided(t *testing.T) {
	var gateway Issuer
	for i, step := range []struct {
		decided, overtook bool
		newest            uint64
	}{
		{decided: true, newest: 1},
		{newest: 1},
		{newest: 1},
		{decided: true, overtook: true, newest: 4},
		{decided: true, newest: 5},
	} {
		if got := gateway.End(gateway.Begin(nil), step.decided); got != step.overtook {
			t.Errorf("attempt %d overtook another: %t, want %t", i+1, got, step.overtook)
		}
		if got := gateway.Decided().number(); got != step.newest {
			t.Errorf("after attempt %d, the newest decided one is %d, want %d", i+1, got, step.newest)
		}
	}
}

// Gateways and nodes can be of different releases.
func TestEncodingIsFrozen(t *testing.T) {
	const want = "BwECAgE"
	if got := (Ticket{7, []span{{1, 3}, {5, 6}}}).String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"", "BwECAgE", "BwEC_w", "BwAA", "Bw", "_______________-", "?"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parsed := Parse(text)
		if again := Parse(parsed.String()); !slices.Equal(again.awaited, parsed.awaited) {
			t.Errorf("encoding changed %v to %v", parsed.awaited, again.awaited)
		}
		var node Ledger
		node.Note(parsed)
		if node.Overtaken(parsed) {
			t.Error("the ticket overtakes itself")
		}
	})
}

func TestConcurrentWriteOvertakesNothing(t *testing.T) {
	var is Issuer
	abandoned := is.Begin(nil)
	concurrent := is.Begin(nil)
	is.End(abandoned, false)
	if overtook := is.End(concurrent, true); overtook {
		t.Error("a write overtook an attempt that was given up only after it began")
	}
}

func TestIssuerForgetsClients(t *testing.T) {
	var gateway Issuer
	left := gateway.Begin(&Client{Arrived: time.Now().Add(-time.Hour), Closed: func() bool { return true }})
	gateway.End(gateway.Begin(nil), true)
	gateway.End(left, false)
	if n := len(gateway.clients); n != 0 {
		t.Errorf("the issuer keeps %d clients of ended attempts", n)
	}
	if n := len(gateway.closing); n != 0 {
		t.Errorf("the issuer keeps %d clients beyond their grace period", n)
	}
}
