package survival

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	eastARN               = "arn:aws:kms:us-east-1:000000000000:key/mrk-1"
	eastFails             = "1s outage us-east-1 for 10s"
	eastCloses            = "1s outage us-east-1 mode refuse for 10s"
	eastSilent            = "1s outage us-east-1 mode hang for 16s"
	firstRequestThrottled = "0s throttle us-east-1 attempts fair count 1 for 1s"
	runDuration           = 30 * time.Second
)

// callResults maps the short results in requests to entries of the request log.
var callResults = map[string]rules.Call{
	"ok":        {Status: 200},
	"delayed":   {Status: 200, Injected: rules.Latency},
	"down":      {Status: 500, Injected: rules.Outage, Error: kmsapi.KMSInternalException},
	"closed":    {Injected: rules.Outage},
	"held":      {Injected: rules.Outage},
	"waiting":   {Injected: rules.Outage},
	"throttled": {Status: 400, Injected: rules.Throttle, Error: kmsapi.ThrottlingException},
	"error":     {Status: 500, Injected: rules.Error, Error: kmsapi.KMSInternalException},
	"disabled":  {Status: 400, Injected: rules.Error, Error: kmsapi.DisabledException},
	"canceled":  {},
	"no-node":   {Status: 500, Error: kmsapi.KMSInternalException},
	"not-found": {Status: 400, Error: kmsapi.NotFoundException},
	"dry-run":   {Status: 400, Error: kmsapi.DryRunOperationException},
	"exists":    {Status: 400, Error: kmsapi.AlreadyExistsException},
	"denied":    {Status: 400, Error: kmsapi.AccessDeniedException},
}

// requests parses requests that are separated by semicolons. Each is "START[-END] east|west RESULT", in seconds,
// and takes 10 ms unless it has an end. Further words are an operation, "#INVOCATION", "@SDK", "=KEY" and
// "/ATTEMPTS", the most that the SDK allows itself.
func requests(t *testing.T, text string) (list []request) {
	t.Helper()
	parse := func(number string) time.Duration {
		d, err := time.ParseDuration(number + "s")
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	for item := range strings.SplitSeq(text, ";") {
		words := strings.Fields(item)
		if len(words) == 0 {
			continue
		}
		c, ok := callResults[words[2]]
		if !ok {
			t.Fatalf("unknown result in %q", item)
		}
		c.Region = map[string]string{"east": east, "west": west}[words[1]]
		c.Operation, c.KeyID = "Decrypt", "mrk-1"
		from, to, hasEnd := strings.Cut(words[0], "-")
		r := request{start: parse(from), waiting: words[2] == "waiting"}
		r.held = r.waiting || words[2] == "held"
		r.end = r.start + 10*time.Millisecond
		if hasEnd {
			r.end = parse(to)
		}
		for _, word := range words[3:] {
			switch word[0] {
			case '#':
				r.invocation = maphash.String(testSeed, word)
			case '@':
				c.SDK = word[1:]
			case '/':
				c.MaxAttempts = int(word[1] - '0')
			case '=':
				c.KeyID = word[1:]
			default:
				c.Operation = word
			}
		}
		r.outcome = new(outcomeOf(c))
		list = append(list, r)
	}
	return list
}

var testSeed = maphash.MakeSeed()

// A testRun is the input of the analysis and the verdict.
type testRun struct {
	faults, skipped string // the faults that have run, and those that were only planned
	requests        string
	generated       bool          // the user has not given the faults as a schedule
	end             time.Duration // 0 means runDuration
	restart         time.Duration // how long it takes to undo a fault
	exit            int
	options         Options
	change          func(*Report)
}

func (run testRun) report(t *testing.T) *Report {
	t.Helper()
	o := run.options
	r := newReport(&o)
	r.shape = threeRegions
	r.planned = schedule(t, run.faults+";"+run.skipped)
	if !run.generated {
		o.Schedule = r.planned
	}
	var faults []injection
	for _, f := range schedule(t, run.faults) {
		faults = append(faults, injection{Fault: f, begin: f.At, undoing: f.At + f.For, end: f.At + f.For + run.restart})
	}
	if list := requests(t, run.requests); list != nil {
		r.analyze(list, faults, cmp.Or(run.end, runDuration))
	}
	r.Exit = command.Exit{Code: run.exit}
	if run.change != nil {
		run.change(r)
	}
	r.conclude(&o)
	return r
}

// repeat returns the requests in format for each second from first to last.
func repeat(first, last int, format string) (text string) {
	for second := first; second <= last; second++ {
		text += fmt.Sprintf(format, second) + ";"
	}
	return text
}

func TestOutageOfAnOperation(t *testing.T) {
	for name, c := range map[string]struct {
		faults, requests string
		want             string // each fault's operation, gap, failed requests and failover
	}{
		"no request":       {eastFails, "0 east ok; 20 east ok", " 0 0 "},
		"another Region's": {eastFails, "2 west ok", " 0 0 "},
		"failover":         {eastFails, "2 east down; 2.5 west ok", "Decrypt 0.51 1 moved to eu-west-1 in 0.51 s"},
		"late failover":    {eastFails, "2 east down; 8 west ok", "Decrypt 6.01 1 moved to eu-west-1 in 6.01 s"},
		"failover in vain": {
			eastFails, "2 east down; 2.1 west not-found; 3 west not-found",
			"Decrypt 1.01 3 tried eu-west-1 after 0.11 s, in vain",
		},
		"failover of an expected rejection": {
			eastFails, "0 east not-found; 2 east down; 2.1 west not-found", "Decrypt 0.11 1 moved to eu-west-1 in 0.11 s",
		},
		"idle after a failure":       {eastFails, "2 east down", "Decrypt 0.01 1 stayed in us-east-1"},
		"idle until after the fault": {eastFails, "2 east down; 20 east ok", "Decrypt 0.01 1 stayed in us-east-1"},
		"idle, and then elsewhere":   {eastFails, "2 east down; 20 west ok", "Decrypt 0.01 1 stayed in us-east-1"},
		"the SDK's backoff":          {eastFails, "2 east down #a; 20 east ok #a", "Decrypt 18.01 1 stayed in us-east-1"},
		"rare requests":              {eastFails, "2 east down; 10 east down", "Decrypt 8.01 2 stayed in us-east-1"},
		"a prompt success":           {eastFails, "10.5 east down; 11.5 east ok", "Decrypt 1.01 1 stayed in us-east-1"},
		"idle between two faults": {
			eastFails + ";20s outage us-east-1 for 2s", "2 east down; 21 east down",
			"Decrypt 0.01 1 stayed in us-east-1|Decrypt 0.01 1 stayed in us-east-1",
		},
		"another operation succeeds": {
			eastFails, repeat(2, 9, "%d west ok GenerateDataKey; %[1]d.1 east down Encrypt"),
			"Encrypt 7.01 8 stayed in us-east-1",
		},
		"one of two operations fails over": {
			eastFails, repeat(2, 9, "%d east down; %[1]d.1 west ok; %[1]d.2 east down Sign"),
			"Sign 7.01 16 stayed in us-east-1",
		},
		"one operation is given up": {
			eastFails, "2 east down; 2.9 west ok; 3 east down Sign", "Decrypt 0.91 2 moved to eu-west-1 in 0.91 s",
		},
		"a health probe": {
			eastFails, "2 east down;" + repeat(2, 9, "%d.1 west ok; %[1]d.2 east down DescribeKey"),
			"Decrypt 0.11 9 moved to eu-west-1 in 0.11 s",
		},
		"a probe without a key": {eastFails, repeat(2, 9, "%d west ok; %[1]d.2 east down GenerateRandom"), " 0 8 "},
		"only the probe succeeds": {
			eastFails, repeat(2, 9, "%d west ok ListKeys; %[1]d.2 east down GenerateRandom"),
			"GenerateRandom 7.01 8 stayed in us-east-1",
		},
		"a job starts with metadata": {
			eastFails, repeat(2, 9, "%d east down DescribeKey"), "DescribeKey 7.01 8 stayed in us-east-1",
		},
		"expected rejections": {
			"1s cut us-east-1 eu-west-1 for 10s", repeat(2, 9, "%d east not-found"), "Decrypt 0.01 8 ",
		},
		"a changed key": {"1s rotate", "0 east ok;" + repeat(2, 9, "%d east denied"), "Decrypt 7.01 8 "},
		"a slow request": {
			"1s kill us-east-1/leader for 3s", "2-3.5 east ok; 2-4 east ok; 5 east not-found", "Decrypt 1.5 0 ",
		},
		"a delay": {"1s latency us-east-1 by 2s for 3s", "2-4 east delayed", "Decrypt 2 0 "},
		"a silence that ends before the failover": {
			eastSilent, "2-17 east held; 17.1 west ok", "Decrypt 15.11 1 stayed in us-east-1",
		},
		"a timeout": {eastSilent, "2-4 east held; 4.1 west ok", "Decrypt 2.11 1 moved to eu-west-1 in 2.11 s"},
		"overlapping faults": {
			"0s throttle us-east-1 p 0.5 for 2s;" + eastFails + ";1s cut us-east-1 eu-west-1 for 10s",
			"0.5 east throttled #a; 1.5 east down #a; 8 east down #a",
			"Decrypt 1.5 1 stayed in us-east-1|Decrypt 7.51 2 stayed in us-east-1| 0 0 ",
		},
		"killed nodes, and a delay": {
			"1s kill us-east-1 for 5s;1.5s latency us-east-1 by 1s for 5s;1.6s kill us-east-1/1 for 5s", "2-5 east no-node",
			"Decrypt 3 1 stayed in us-east-1| 0 0 | 0 0 ",
		},
		"one outage after another": {
			"1s outage us-east-1 for 2s;3s outage us-east-1 mode refuse for 6s",
			"2 east down; 2.9 east down; 3.1 east closed; 8 east closed",
			"Decrypt 1 2 stayed in us-east-1|Decrypt 6.01 2 stayed in us-east-1",
		},
	} {
		var got []string
		for _, i := range (testRun{faults: c.faults, requests: c.requests}).report(t).Faults {
			failed := 0
			for _, f := range i.Failures {
				failed += f.Count
			}
			got = append(got, fmt.Sprintf("%s %v %d %s", i.Operation, i.Gap, failed, i.failoverText()))
		}
		if strings.Join(got, "|") != c.want {
			t.Errorf("%s: got %q, want %q", name, strings.Join(got, "|"), c.want)
		}
	}
}

func TestVerdict(t *testing.T) {
	const (
		failsOver = "2 east down; 2.5 west ok"
		waits     = "2-17 east held; 17.1 west ok"
		delay     = "1s latency us-east-1 by 1s for 5s"
		pause     = "1s pause us-east-1 for 3s"
	)
	failed := command.Exit{Code: 1}
	maxOutage := func(d time.Duration) Options { return Options{Plan: Plan{MaxOutage: d}} }
	survive := func(regions ...string) Options { return Options{Plan: Plan{SurviveOutage: regions}} }
	service := Options{Service: true}
	for _, c := range []struct {
		want    Verdict
		summary string
		run     testRun // with eastFails and failsOver, unless it has others
	}{
		{Passed, "Your program passed. It met 1 of 1 kind of fault", testRun{}},
		{Passed, "met 1 of 2 kinds", testRun{skipped: "20s error us-east-1 for 1s"}},
		{ProgramFailed, "command exited with code 1", testRun{exit: 1}},
		{ProgramFailed, "check exited with code 1", testRun{change: func(r *Report) { r.Check = &failed }}},
		{ProgramFailed, "load exited with code 1", testRun{change: func(r *Report) { r.Load = &failed }}},
		{ProgramFailed, "Decrypt went 0.51 s", testRun{options: maxOutage(500 * time.Millisecond)}},
		{Passed, "passed", testRun{options: maxOutage(510 * time.Millisecond)}},
		{ProgramFailed, "before it was told", testRun{options: service}},
		{Passed, "passed", testRun{options: service, exit: 1, change: func(r *Report) { r.serviceStopped = true }}},

		{Passed, "but has no timeout within 15s", testRun{faults: eastSilent, requests: waits, generated: true}},
		{Passed, "passed", testRun{faults: eastSilent, requests: waits, options: maxOutage(time.Minute)}},
		{ProgramFailed, "still waiting for a response after 15s", testRun{ // while another client works
			faults: eastSilent, requests: waits + ";9 west ok", generated: true, options: maxOutage(10 * time.Second),
		}},
		{ProgramFailed, "still waiting for a response after 3s", testRun{
			faults: eastSilent, requests: "2-5 east held", options: Options{Plan: Plan{HangLimit: 3 * time.Second}},
		}},
		{Passed, "passed", testRun{
			faults: eastSilent, requests: "2-4.9 east held; 5 west ok",
			options: Options{Plan: Plan{HangLimit: 3 * time.Second}},
		}},

		{Inconclusive, "it must use the endpoint", testRun{requests: " "}},
		{Inconclusive, "no KMS request, and the command exited with code 1", testRun{requests: " ", exit: 1}},
		{Inconclusive, "only with --enforce-keys", testRun{requests: " ", options: Options{KeysIgnored: true}}},
		{Inconclusive, "no request overlapped", testRun{requests: "2 west ok"}},
		{Inconclusive, "none of its requests", testRun{requests: "0 east ok", exit: 1}},
		{Inconclusive, "no request during an outage of eu-west-1", testRun{options: survive(east, west)}},
		{Inconclusive, "no request during an outage of eu-west-1", testRun{
			faults: eastFails + ";20s outage eu-west-1 for 2s", options: survive(east, west),
		}},
		{Passed, "passed", testRun{
			faults: eastFails + ";20s outage eu-west-1 for 2s", requests: failsOver + ";21 east ok", options: survive(east, west),
		}},
		{ProgramFailed, "Decrypt waited for the outage of us-east-1 to end", testRun{
			requests: repeat(2, 10, "%d east down") + "11.5 east ok", options: survive(east),
		}},
		{ProgramFailed, "waited for the outage", testRun{faults: eastSilent, requests: waits, options: survive(east)}},
		{ProgramFailed, "STS waited for the outage", testRun{
			requests: "0 east ok;" + repeat(2, 10, "%d east down STS") + "11.5 east ok", options: survive(east),
		}},
		{Passed, "passed", testRun{requests: "0 east ok; 2 east down STS; 3 east down STS; 4 west ok", options: survive(east)}},
		{Inconclusive, "make its outage longer", testRun{requests: "10 east down #a; 11.5 east ok #a", options: survive(east)}},
		{Inconclusive, "make its outage longer", testRun{faults: pause, requests: "2-4 east ok", options: survive(east)}},
		{Inconclusive, "make its outage longer", testRun{ // it needs both Regions
			faults: pause, requests: "1.5 west ok; 2-4 east ok; 4.1 west ok", options: survive(east),
		}},
		{Passed, "passed", testRun{ // a probe has moved it
			faults: pause, requests: "0.9-1.1 east ok; 1.2-1.5 east canceled DescribeKey; 2 west ok", options: survive(east),
		}},
		{Inconclusive, "no request met an outage of eu-west-1", testRun{
			faults: eastFails + ";20s outage eu-west-1 for 2s", requests: failsOver + ";21 east ok", options: survive(west),
		}},
		{Inconclusive, "test_a started", testRun{change: func(r *Report) { r.unattachedTests = "test_a started a server" }}},
		{Inconclusive, "failed: full", testRun{change: func(r *Report) { r.Faults[0].Error = "full" }}},
		{Inconclusive, "5 requests were not observed", testRun{
			options: maxOutage(time.Millisecond), change: func(r *Report) { r.Missed = 5 },
		}},
		{Inconclusive, "interrupted", testRun{exit: 1, change: func(r *Report) { r.Problem = interrupted }}},
		{Inconclusive, "use --forward-to", testRun{exit: 1, change: func(r *Report) {
			fmt.Fprintln(&r.output, "An error occurred (UnsupportedService)")
		}}},

		{Inconclusive, "could fail it", testRun{faults: delay, requests: "2 east delayed", generated: true}},
		{Inconclusive, "could fail it", testRun{faults: firstRequestThrottled, requests: "0 east ok", generated: true}},
		{Passed, "passed", testRun{faults: firstRequestThrottled, requests: "0 east throttled #a; 1 east ok #a", generated: true}},
		{Inconclusive, "no invocation IDs", testRun{faults: firstRequestThrottled, requests: "0 east throttled; 1 east ok"}},
		{Inconclusive, "gave up 1 call", testRun{faults: firstRequestThrottled, requests: "0 east throttled", generated: true}},
		{Passed, "passed", testRun{faults: delay, requests: "2 east delayed"}},
		{Passed, "passed", testRun{faults: delay + ";9s error us-east-1 for 1s", requests: "2 east delayed"}},
		{Passed, "passed", testRun{faults: delay, skipped: "20s rotate", requests: "2 east delayed"}},
		{Inconclusive, "could fail it", testRun{faults: delay, skipped: eastFails, requests: "2 east delayed"}},
		{Passed, "passed", testRun{
			faults: delay, requests: "2 east delayed", generated: true,
			options: Options{Plan: Plan{Kinds: []chaos.Kind{chaos.Latency}}},
		}},

		{MeridianFailed, "not your program", testRun{exit: 1, change: func(r *Report) {
			r.Checkers = []clients.Verdict{{Checker: "logs", Violation: "a write is lost"}}
		}}},
	} {
		c.run.faults = cmp.Or(c.run.faults, eastFails)
		c.run.requests = cmp.Or(c.run.requests, failsOver)
		r := c.run.report(t)
		if r.Verdict != c.want || !strings.Contains(r.Summary, c.summary) {
			t.Errorf("got %s: %s; want %s: %s", r.Verdict, r.Summary, c.want, c.summary)
		}
	}
}

func TestCoverage(t *testing.T) {
	const faults = firstRequestThrottled + ";0.5s error us-east-1 p 0.1 for 0.4s;1s outage us-east-1 for 2s;" +
		"5s outage us-east-1 mode refuse for 2s;8s outage us-east-1 mode hang for 2s;11s kill us-east-1/1 for 1s"
	const traffic = "0 east throttled #a; 0.1 east ok #a; 0.6 east ok; 2 east down; 2.1 west ok; " +
		"6.9 east closed; 7.1 east ok; 8.1-9.9 east held; 11.5 east ok"
	for want, run := range map[string]testRun{
		"survived not-tested survived waited-out waited-out survived not-tested": {},
		"survived not-tested survived waited-out failed survived not-tested":     {exit: 1},
		"survived not-tested survived failed failed survived not-tested": {
			options: Options{Plan: Plan{MaxOutage: 200 * time.Millisecond}},
		},
		"met not-tested met met met met not-tested": {change: func(r *Report) { r.Problem = interrupted }},
	} {
		run.faults, run.requests = faults, traffic
		run.skipped = "20s latency us-east-1 by 1s for 1s;21s kill us-east-1/2 for 1s"
		r := run.report(t)
		var got []string
		for _, c := range r.Coverage {
			got = append(got, string(c.Result))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
		const shared = "outage of us-east-1 (closed connections, silence)\n"
		if strings.Contains(want, "waited-out waited-out") && !strings.Contains(r.String(), shared) {
			t.Errorf("want %q in:%s", shared, r)
		}
		if kill := r.Coverage[5]; kill.Planned != 2 || kill.Ran != 1 || kill.Met != 1 {
			t.Errorf("coverage of kills = %+v, want 2 planned, 1 run and 1 met", kill)
		}
	}
	r := testRun{faults: firstRequestThrottled, requests: "0 east throttled", generated: true}.report(t)
	if !strings.Contains(r.String(), " outage: needs --survive-outage\n") {
		t.Errorf("a default run does not say that it has no outages:%s", r)
	}
}

func TestFaultsInPlaceExcuseOnlyWhatTheyCanCause(t *testing.T) {
	var lag, rule, partition controlapi.Fault
	lag.Kind, rule.Kind, partition.Kind = controlapi.KindLag, controlapi.KindRequest, "partition"
	for want, inPlace := range map[string]InPlace{
		"":                                  nil,
		"settled":                           {lag},
		"settled,decrypt loop":              {partition},
		"settled,decrypt loop,linearizable": {lag, rule},
	} {
		verdicts := []clients.Verdict{{Checker: "decrypts"}}
		for _, checker := range []string{"settled", "decrypt loop", "linearizable", "logs"} {
			verdicts = append(verdicts, clients.Verdict{Checker: checker, Violation: "wrong"})
		}
		inPlace.Excuse(verdicts)
		var excused []string
		for _, v := range verdicts {
			if v.Violation == "" && v.Undecided != "" {
				excused = append(excused, v.Checker)
			}
		}
		if got := strings.Join(excused, ","); got != want {
			t.Errorf("excused %q, want %q", got, want)
		}
	}
}

func TestGivenUpCalls(t *testing.T) {
	const errors = "1s error us-east-1 for 20s"
	const overlap = "0-0.2 east ok; 0.1 east ok;" // shows that the program is concurrent
	for name, c := range map[string]struct {
		faults, requests string
		want             int
	}{
		"the SDK's retry":            {errors, "2 east error #a; 22 east ok #a", 0},
		"its last attempt":           {errors, "2 east error #a; 3 east error #a; 3.1 east ok #b", 1},
		"an unmarked retry":          {errors, "2 east error; 3.2 east ok", 0},
		"too late for one":           {errors, "2 east error; 8 east ok", 1},
		"a failover":                 {errors, "2 east error #a; 4 west ok #b", 0},
		"too late for a failover":    {errors, "2 east error #a; 8 west ok #b", 1},
		"a rejected failover":        {eastFails, "2 east down #a; 2.1 west denied #b; 3 east down #c; 3.1 west denied #d", 2},
		"until a breaker opens":      {eastFails, repeat(2, 4, "%d east down #%[1]d") + repeat(4, 8, "%d.1 west ok"), 2},
		"concurrent failovers":       {eastFails, overlap + "2 east down #a; 2.1 east down #b; 2.2 west ok; 2.3 west ok", 0},
		"one failover for two calls": {eastFails, overlap + "2 east down #a; 2.1 east down #b; 2.2 west ok", 1},
		"staggered timeouts":         {eastSilent, "1-9 east held #a; 7-15 east held #b; 9 west ok; 15 west ok", 0},
		"a probe":                    {eastFails, "2 east down DescribeKey #a; 2.1 west ok", 0},
	} {
		r := testRun{faults: c.faults, requests: c.requests}.report(t)
		warns := strings.Contains(r.Summary, "the command gave up") && r.Verdict == Inconclusive
		if r.GivenUp != c.want || warns != (c.want > 0) || (r.Coverage[0].Result == GaveUp) != warns {
			t.Errorf("%s: %d calls were given up, want %d:%s", name, r.GivenUp, c.want, r)
		}
		if strings.Contains(r.String(), "Survived") {
			t.Errorf("%s: nothing has verified the work, but the report says:%s", name, r)
		}

		r = testRun{faults: c.faults, requests: c.requests, options: Options{Check: "./verify.sh"}}.report(t)
		warns = strings.Contains(r.Summary, "It gave up") && r.status() == report.Warn
		if r.Verdict != Passed || warns != (c.want > 0) {
			t.Errorf("%s: with a check, the report says:%s", name, r)
		}
	}
}

func TestNoSuccessNoPass(t *testing.T) {
	const missing = "mostly with NotFoundException; create mrk-1 in us-east-1 with --seed-file"
	const rejected = "0 east throttled; 0.1 east denied; 2 east not-found; 3 east not-found;"
	for requests, want := range map[string]string{
		rejected:                           missing,
		rejected + "4 east ok DescribeKey": missing,
		rejected + "4 east ok":             "",
		"0 east throttled; 0.1 west not-found; 2 west not-found": "create mrk-1 in eu-west-1",
		"0 east throttled; 0.1 east denied":                      "mostly with AccessDeniedException.",
		"0 east throttled; 0.1 west not-found":                   "", // every call has met the fault
		"0 east throttled; 2 east not-found DescribeKey":         "", // only a probe has not
		"0 east throttled; 29.9 east canceled":                   "", // the exit has cut it off

		"0 east throttled CreateAlias; 0.1 east exists CreateAlias; 2 east ok DescribeKey": "",
		rejected + "4 east exists CreateAlias":                                             missing,
	} {
		for maxOutage, verdict := range map[time.Duration]Verdict{0: Inconclusive, time.Minute: ProgramFailed} {
			if want == "" {
				verdict = Passed
			}
			options := Options{Plan: Plan{MaxOutage: maxOutage}, Check: "true"}
			r := testRun{faults: firstRequestThrottled, requests: requests, options: options}.report(t)
			if r.Verdict != verdict || !strings.Contains(r.Summary+".", want) {
				t.Errorf("%s with --max-outage %v:%s", requests, maxOutage, r)
			}
		}
	}
}

func TestCoverageShowsTheSlowestFailover(t *testing.T) {
	r := testRun{
		faults:   "1s outage us-east-1 for 3s;5s outage us-east-1 for 2s",
		requests: "2 east down; 3 west ok; 6 east down; 6.1 west ok",
	}.report(t)
	if got, want := r.Coverage[0].Detail, "Decrypt moved to eu-west-1 in 1.01 s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDryRunIsASuccess(t *testing.T) {
	r := testRun{faults: firstRequestThrottled, requests: "0 east throttled #a; 0.5 east dry-run #a; 2 east dry-run"}.report(t)
	if r.Verdict != Passed {
		t.Errorf("verdict = %v, want a pass:\n%s", r.Verdict, r)
	}
	if r.Failed != 1 {
		t.Errorf("failed requests = %v, want 1", r.Failed)
	}
}

func TestPassNamesTheOperationsThatMetNoOutage(t *testing.T) {
	r := testRun{
		faults:   firstRequestThrottled + ";" + eastFails,
		requests: "0 east throttled Sign #a; 0.2 east ok Sign #a; 0.5 west ok Verify; 2 east down; 2.1 west ok; 12 east ok",
		options:  Options{Plan: Plan{SurviveOutage: []string{east}}},
	}.report(t)
	named := strings.HasSuffix(r.Summary, "Not tested in an outage of us-east-1: Sign")
	if r.Verdict != Passed {
		t.Errorf("verdict = %v, want a pass:\n%s", r.Verdict, r)
	}
	if !named {
		t.Errorf("summary = %q, want it to end with Sign as not tested", r.Summary)
	}
	if want := "meridian explore --survive-outage us-east-1"; !strings.Contains(r.String(), want) {
		t.Errorf("report %q lacks %q", r.String(), want)
	}
}
