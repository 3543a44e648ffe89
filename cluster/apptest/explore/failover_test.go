package explore

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

func addressFile() string { return filepath.Join(os.Getenv("MERIDIAN_EXPLORE_DIR"), "address") }

// serve is a service that encrypts at start-up and for each request, and stays in the other Region after a failure.
// Its last argument names its bug.
func (p pair) serve() {
	bug, current := os.Args[len(os.Args)-1], p.east
	encrypt := func(alias string, failOver bool) {
		in := &kms.EncryptInput{KeyId: &alias, Plaintext: []byte("order")}
		out, err := current.Encrypt(p.ctx, in)
		if err != nil && failOver {
			current = p.west
			out, err = current.Encrypt(p.ctx, in)
		}
		mustGet(out, err)
	}
	encrypt("alias/orders", bug != "start-up")
	l := mustGet(net.Listen("tcp", "127.0.0.1:0"))
	mustGet(0, os.Symlink(l.Addr().String(), addressFile()))
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		encrypt("alias/orders", bug != "only-start-up")
		encrypt("alias/invoices", bug != "second-key")
		if bug == "repetition" {
			encrypt("alias/invoices", false)
		}
	})}
	panic(server.Serve(l))
}

func (pair) load() {
	address, err := os.Readlink(addressFile())
	for err != nil { // the service publishes its port just after it has opened it
		time.Sleep(time.Millisecond)
		address, err = os.Readlink(addressFile())
	}
	mustGet(0, os.Remove(addressFile()))
	mustGet(http.Get("http://" + address)).Body.Close()
}

func TestServiceInAnOutage(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc to find the service's port")
	}
	t.Parallel()
	const replicated = "[{region: eu-west-1, aliases: [alias/invoices]}]"
	for _, c := range []struct{ bug, replicas, mistake, text string }{
		{"none", replicated, "", "Met by     Encrypt alias/orders\n             Encrypt alias/invoices\n" +
			"  Tried      errors (KMSInternalException), closed connections\n  Not tried  silence\n"},
		{"start-up", replicated, "no-failover", "The service exited early with code 1."},
		{"only-start-up", replicated, "no-failover", "--fault outage:us-east-1,skip=1 "},
		{"second-key", replicated, "no-failover", "sent nowhere else: Encrypt alias/invoices."},
		{"repetition", replicated, "no-failover", "--fault outage:us-east-1,skip=3 "},
		{"replica", "[]", "no-replica", "Encrypt alias/invoices went to eu-west-1"},
		{"alias", "[{region: eu-west-1}]", "alias-not-replicated", "The load exited with code 1."},
	} {
		t.Run(c.bug, func(t *testing.T) {
			if c.bug != "replica" {
				sizetest.Slow(t)
			}
			t.Parallel()
			o := pairOptions(t, "service", c.bug, Outage)
			o.Load, o.SurviveOutage = shellquote.Script(program("load")...), []string{east}
			second, err := seed.Parse([]byte("keys: [{keyId: mrk-44444444444444448444444444444444, region: us-east-1, "+
				"aliases: [alias/invoices], replicas: "+c.replicas+"}]"), builtin.Set())
			must(t, err)
			o.Seeds.Keys = append(o.Seeds.Keys, second.Keys...)
			r, err := Explore(t.Context(), o)
			must(t, err)
			var mistakes []string
			for _, f := range r.Findings {
				mistakes = append(mistakes, f.Runs[0].Mistake.ID)
			}
			if !slices.Equal(mistakes, strings.Fields(c.mistake)) || !strings.Contains(r.String(), c.text) {
				t.Errorf("want the mistake %q and the text %q: %s", c.mistake, c.text, r)
			}
			if survived := len(r.Survived) > 0; survived != (c.mistake == "") {
				t.Errorf("survived: %t: %s", survived, r)
			}
		})
	}
}

func TestPassShowsWhatItCostAndWhatWasLost(t *testing.T) {
	call := func(key, region string, status int, code string) Call {
		return Call{Operation: "Sign", Key: key, Region: region, Status: status, Error: code}
	}
	held := func(key string) Call {
		c := call(key, east, 0, "")
		c.Faulted, c.held = true, 2*time.Second
		c.invocationID = key
		return c
	}
	baseline := []Call{call("alias/a", east, 200, ""), call("alias/b", east, 200, ""), call("alias/c", east, 200, "")}
	o := &observation{recording: newRecording(fault("hang:"+east), baseline)}
	o.calls = []Call{
		held("alias/a"), held("alias/a"), call("alias/a", west, 200, ""),
		held("alias/b"), call("alias/b", west, 400, "DisabledException"),
	}
	run, log, r := &Run{Fault: o.fault, Verdict: Passed}, newOutageLog(baseline, baseline), new(Report)
	log.add(run, o.calls)
	r.explainFailover(run, o)
	r.Survived = log.coverage()
	r.ApplyKnown(nil)
	for _, want := range []string{
		"Sign waited up to 4.0 s per call, in 2 calls.",
		"note: eu-west-1 rejected the failover with DisabledException",
		"Sign alias/a\n", "Sign alias/b (no other Region served it)", "Not met    Sign alias/c",
	} {
		if !strings.Contains(r.String(), want) {
			t.Errorf("the report lacks %q: %s", want, r)
		}
	}
	wantIDs(t, "added runs", slices.Collect(log.unmet), "", "hang:us-east-1,skip=2")
}

func TestSparedRepetitionsGetTheirOwnOutage(t *testing.T) {
	home := Call{Operation: "Sign", Region: east, Status: 200}
	failed := Call{Operation: "Sign", Region: east, Status: 500, Faulted: true}
	away := Call{Operation: "Sign", Region: west, Status: 200}
	baseline := []Call{home, home, home}
	for _, c := range []struct {
		name, met string
		calls     []Call
		added     string
	}{
		{"plain failover", "Sign", []Call{failed, away, failed, away, failed, away}, ""},
		{
			"retries, then a breaker", "Sign (up to 2 repetitions not tested)",
			[]Call{failed, failed, failed, away, away, away},
			"outage:us-east-1,skip=2 outage:us-east-1,skip=1",
		},
	} {
		log := newOutageLog(baseline, baseline)
		log.add(&Run{Fault: fault("outage:" + east), Verdict: Passed}, c.calls)
		if met := log.coverage()[0].Faulted[0].String(); met != c.met {
			t.Errorf("%s: met by %q, want %q", c.name, met, c.met)
		}
		wantIDs(t, c.name, slices.Collect(log.unmet), "", c.added)
	}
}

// Without calls to another Region, the calls of a program with a cache look like the retries of one call.
func TestRepetitionsDoNotMultiplyTimeouts(t *testing.T) {
	baseline := slices.Repeat([]Call{{Operation: "Decrypt", Region: east, Status: 200}}, 300)
	for kind, want := range map[Kind]int{SilentRegion: 1, Outage: maxAddedOutages} {
		failed := Call{Operation: "Decrypt", Region: east, Faulted: true}
		if kind == SilentRegion {
			failed.held = time.Second
		}
		log := newOutageLog(baseline, baseline)
		run := func(f Fault) {
			rest := slices.Repeat([]Call{failed}, len(baseline)-f.Skip)
			log.add(&Run{Fault: f, Verdict: Passed}, slices.Concat(baseline[:f.Skip], rest))
		}
		run(Fault{Kind: kind, Region: east})
		var skips []int
		for c := range log.unmet {
			run(c.Fault)
			skips = append(skips, c.Skip)
		}
		if len(skips) != want || skips[0] != len(baseline)-1 {
			t.Errorf("%s: added runs at %v, want %d, starting with the last call", kind, skips, want)
		}
	}
}

func TestWaitsAreNotedOncePerOperation(t *testing.T) {
	r := new(Report)
	for skip, operation := range []string{"Sign", "Sign", "Verify"} {
		o := &observation{recording: newRecording(Fault{Kind: SilentRegion, Region: east, Skip: skip}, nil)}
		o.calls = []Call{{Operation: operation, Region: east, Faulted: true, held: time.Second}}
		r.explainFailover(&Run{Fault: o.fault, Verdict: Passed}, o)
	}
	r.ApplyKnown(nil)
	if len(r.Notes) != 2 || !strings.Contains(r.String(), "Verify waited") {
		t.Errorf("want one note for each operation: %s", r)
	}
}
