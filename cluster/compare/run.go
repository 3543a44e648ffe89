package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/endpoint"
	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Verdict is how an endpoint answers, compared with AWS.
type Verdict string

// The verdicts, the best first.
const (
	AsAWS      Verdict = "as-aws"
	OtherWords Verdict = "in-other-words" // the same error with another text
	Otherwise  Verdict = "otherwise"
	NotThere   Verdict = "not-there" // the operation is missing
	NotAsked   Verdict = "not-asked" // the endpoint cannot have what the claim is about, or the caller may not ask
)

// Verdicts are all of them, the best first.
func Verdicts() []Verdict { return []Verdict{AsAWS, OtherWords, Otherwise, NotThere, NotAsked} }

// Result is what became of a claim.
type Result struct {
	Claim
	Verdict Verdict `json:"verdict"`
	AWS     string  `json:"aws,omitempty"`  // what AWS answers
	Here    string  `json:"here,omitempty"` // what came instead, or why nothing was asked
	Call    string  `json:"call,omitempty"` // that it came to
}

// Report is what became of claims.
type Report struct {
	Endpoint string    `json:"endpoint"`
	Date     time.Time `json:"date"`
	Regions  []string  `json:"regions"`
	Results  []Result  `json:"results"`
	// Leftovers describes each key or alias that the run may have left behind, and why.
	Leftovers []string `json:"leftovers,omitempty"`
}

// Options configures Run and Clean.
type Options struct {
	// Regions lists candidate Regions, of which Run uses the first two that respond and Clean uses
	// all. If it is empty, both probe the usual Regions of the endpoint's partition.
	Regions []string
	// Patience is the timeout for a key to become visible or reach a state, and for throttling to
	// end. Zero means 3 seconds for a local endpoint and 90 seconds for a remote one.
	Patience time.Duration
	// Profile is the AWS profile that the endpoint's credentials came from. It is used only to print
	// the command that cleans up.
	Profile string
	// Note receives messages for the user. Nil discards them.
	Note func(format string, args ...any)
}

const (
	minBackoff     = 20 * time.Millisecond
	maxBackoff     = 2 * time.Second
	localTimeout   = 3 * time.Second
	remoteTimeout  = 90 * time.Second
	replayDelay    = 5 * time.Second // before a claim that failed at a remote endpoint is replayed
	cleanupTimeout = 2 * time.Minute // for the cleanup after a run, in addition to Options.Patience
)

const noSecondRegion = "there is no second Region"

// ErrSilent means that nothing could be judged.
var ErrSilent = errors.New("nothing can be compared")

// runner plays claims.
type runner struct {
	endpoint.Endpoint
	Options
	set     *Set
	run     string
	region  string
	away    string         // empty: there is no second Region
	in, out map[string]any // values of variables in calls, and in what is said of answers
	unmade  map[string]string
	ids     map[string]string // of the keys that were made, to their ARNs
	created inventory
	silent  int // calls in a row without an answer
}

// newRunner returns a runner that has met nobody yet.
func newRunner(e endpoint.Endpoint, o Options) *runner {
	r := &runner{Endpoint: e, Options: o, run: prefix + uuid.NewString()[:8], unmade: map[string]string{}, ids: map[string]string{}}
	if r.Note == nil {
		r.Note = func(string, ...any) {}
	}
	if r.Patience == 0 {
		r.Patience = localTimeout
		if !e.Here() {
			r.Patience = remoteTimeout
		}
	}
	return r
}

// Run plays claims, then deletes the aliases and schedules the deletion of the keys that it
// created, even if ctx is canceled. It reports whatever may remain through Options.Note and in
// Report.Leftovers.
func Run(ctx context.Context, claims []*Claim, e endpoint.Endpoint, o Options) (report *Report, err error) {
	if len(claims) == 0 {
		return nil, errors.New("there are no claims")
	}
	r := newRunner(e, o)
	r.set = claims[0].set
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("%w: interrupted: %w", ErrSilent, ctx.Err())
		}
		if left := r.finish(ctx); report != nil {
			report.Leftovers = left
		}
	}()
	if err := r.meet(ctx); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrSilent, e.URL, err)
	}
	report = &Report{Endpoint: e.URL, Date: time.Now().UTC().Truncate(time.Second), Regions: []string{r.region}}
	if r.away != "" {
		report.Regions = append(report.Regions, r.away)
	}
	for _, c := range claims {
		result, err := r.judge(ctx, c)
		if err != nil {
			return nil, fmt.Errorf("%w any more: %s: %w", ErrSilent, e.URL, err)
		}
		report.Results = append(report.Results, result)
	}
	return report, nil
}

// meet finds out who answers, and where: the ARN of a first key names the account and the Region.
func (r *runner) meet(ctx context.Context) error {
	answering, err := r.probe(ctx, 2)
	if err != nil {
		return err
	}
	r.Regions = answering
	if !r.Here() {
		r.Note("if this run is killed, remove its keys with `%s`", cleanCommand(r.URL, r.Options))
	}
	r.region = answering[0]
	a, err := r.ask(ctx, r.region, "CreateKey", map[string]any{})
	if err != nil {
		return err
	}
	parts := strings.SplitN(endpoint.Text(a.Output, "KeyMetadata.Arn"), ":", 6)
	if len(parts) < 6 {
		return fmt.Errorf("no first key could be made: %s", a)
	}
	if len(answering) == 2 && parts[3] == r.region && !r.sees(ctx, answering[1], parts[5]) {
		r.away = answering[1]
	}
	r.region = parts[3]
	nobody := uuid.NewString()
	r.in = map[string]any{"$region": parts[3], "$away": r.away, "$account": parts[4], "$partition": parts[1], "$run": r.run, "$caller": "…"}
	maps.Copy(r.in, r.set.texts)
	r.out = maps.Clone(r.in)
	r.name("$nobody", nobody, strings.Join(parts[:5], ":")+":key/"+nobody)
	return nil
}

// sees says whether another Region has the first key, too: then it is none.
func (r *runner) sees(ctx context.Context, region, resource string) bool {
	a, err := r.Call(ctx, region, "DescribeKey", map[string]any{"KeyId": strings.TrimPrefix(resource, "key/")})
	return err != nil || a.Code == ""
}

// name gives a variable a key: in calls it stands for the id, in answers for the ARN.
func (r *runner) name(variable, id, name string) {
	r.in[variable], r.in[variable+".id"], r.in[variable+".arn"] = id, id, name
	r.out[variable], r.out[variable+".id"], r.out[variable+".arn"] = name, id, name
}

// judge plays a claim. A far endpoint that answers otherwise is asked again later: what was changed a moment ago may not count yet.
func (r *runner) judge(ctx context.Context, c *Claim) (Result, error) {
	result, err := r.play(ctx, c)
	if err != nil || r.Here() || result.Verdict != Otherwise {
		return result, err
	}
	if err := client.Wait(ctx, replayDelay); err != nil {
		return result, err
	}
	return r.play(ctx, c)
}

// play plays a claim once.
func (r *runner) play(ctx context.Context, c *Claim) (Result, error) {
	in, out := maps.Clone(r.in), maps.Clone(r.out)
	defer func() { r.in, r.out = in, out }()
	worst := Result{Claim: *c, Verdict: AsAWS}
	for _, st := range c.steps {
		reason, err := r.lend(ctx, st)
		if err != nil {
			return worst, err
		}
		for name := range r.in { // what the step was lent stays, what the claim saves does not
			if r.set.shared[base(name)] != nil {
				in[name], out[name] = r.in[name], r.out[name]
			}
		}
		if reason != "" {
			worst.Verdict, worst.AWS, worst.Here, worst.Call = NotAsked, "", reason, ""
			return worst, nil
		}
		a, found, err := r.step(ctx, st)
		if err != nil {
			return worst, err
		}
		if found.Verdict != AsAWS {
			found.Claim, found.Call = *c, st.text
			worst = found
		}
		if found.Verdict != AsAWS && found.Verdict != OtherWords {
			r.spoil(st, a, in, out)
			return worst, nil
		}
	}
	return worst, nil
}

// base is a variable without the part that is meant.
func base(name string) string {
	name, _, _ = strings.Cut(name, ".")
	return name
}

// lend makes the shared keys that a step names, if nobody has. It returns why one cannot be had.
func (r *runner) lend(ctx context.Context, st step) (reason string, err error) {
	names := st.variables()
	if r.away == "" && (st.away || slices.Contains(names, "$away")) {
		return noSecondRegion, nil
	}
	for _, name := range names {
		key := r.set.shared[name]
		if _, there := r.in[name]; key == nil || there {
			continue
		}
		state := key.state(name)
		made := "$" + key.name + state
		if _, tried := r.unmade[made]; !tried {
			why, err := r.make(ctx, key, state)
			if err == nil && why != "" && why != noSecondRegion && !r.Here() {
				// One lost response must not skip every claim that uses the key.
				why, err = r.make(ctx, key, state)
			}
			if err != nil {
				return "", err
			}
			r.unmade[made] = why
		}
		if why := r.unmade[made]; why != "" {
			return made + " could not be made: " + why, nil
		}
	}
	return "", nil
}

// make makes a shared key in a state. It returns why that did not work.
func (r *runner) make(ctx context.Context, key *shared, state string) (why string, err error) {
	in, out := r.in, r.out
	r.in, r.out = maps.Clone(in), maps.Clone(out)
	for _, st := range key.stepsTo(state) {
		if st.away && r.away == "" {
			why = noSecondRegion
			break
		}
		var found Result
		if _, found, err = r.step(ctx, st); err != nil {
			return "", err
		}
		if found.Verdict != AsAWS && found.Verdict != OtherWords {
			why = st.operation + ": " + found.Here
			break
		}
	}
	if why == "" && state != "" && !r.Here() {
		// Wait until the new state is visible. If it never is, the claims report the difference.
		if _, _, err := r.step(ctx, key.awaitState(state)); err != nil {
			return "", err
		}
	}
	made, shown := r.in, r.out
	r.in, r.out = in, out
	if why != "" {
		return why, nil
	}
	for _, name := range key.gives {
		for _, part := range []string{"", ".id", ".arn"} {
			if v, ok := made[name+part]; ok {
				r.in[name+state+part], r.out[name+state+part] = v, shown[name+part]
			}
		}
	}
	return "", nil
}

// stepsTo returns the steps that create the key and put it into a state.
func (k *shared) stepsTo(state string) []step {
	steps := slices.Clone(k.steps)
	switch state {
	case disabled:
		steps = append(steps, step{operation: "DisableKey", input: map[string]any{"KeyId": "$" + k.name}})
	case dying:
		steps = append(steps, step{operation: "ScheduleKeyDeletion", input: map[string]any{"KeyId": "$" + k.name, "PendingWindowInDays": minWindowDays}})
	}
	return steps
}

// awaitState returns a step that polls until the key is disabled or pending deletion.
func (k *shared) awaitState(state string) step {
	want := language.Expectation{Path: "KeyMetadata.KeyState", Op: "=", Value: "Disabled"}
	if state == dying {
		want.Value = "Pending…Deletion"
	}
	return step{operation: "DescribeKey", input: map[string]any{"KeyId": "$" + k.name}, said: []said{{Expectation: want, until: true}}}
}

// spoil throws away the shared keys that a call named which went otherwise than at AWS: it may have changed them.
func (r *runner) spoil(st step, a endpoint.Answer, in, out map[string]any) {
	if a.Code != "" {
		return
	}
	for _, name := range language.Variables(st.input) {
		key := r.set.shared[name]
		if key == nil {
			continue
		}
		state := key.state(name)
		delete(r.unmade, "$"+key.name+state)
		for _, given := range key.gives {
			for _, part := range []string{"", ".id", ".arn"} {
				delete(in, given+state+part)
				delete(out, given+state+part)
			}
		}
	}
}

// state is the ending of a variable that a shared key gives.
func (k *shared) state(name string) string {
	for _, given := range k.gives {
		if rest, ok := strings.CutPrefix(name, given); ok && slices.Contains([]string{"", disabled, dying}, rest) {
			return rest
		}
	}
	return ""
}

// step makes a call, and compares the answer with what is said of it.
func (r *runner) step(ctx context.Context, st step) (a endpoint.Answer, found Result, err error) {
	region := r.region
	if st.away {
		region = r.away
	}
	input, _ := language.Resolve(st.input, r.in).(map[string]any)
	waits := slices.ContainsFunc(st.said, func(s said) bool { return s.until })
	began := time.Now()
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		if a, err = r.perform(ctx, region, st, input); err != nil {
			return a, found, err
		}
		found = r.compare(st, a)
		stale := found.Verdict == Otherwise && r.mayBeStale(a, input)
		if !waits && !stale || found.Verdict == AsAWS || found.Verdict == NotThere || time.Since(began) > r.Patience {
			break
		}
		if err := client.Wait(ctx, pause); err != nil {
			return a, found, err
		}
	}
	if a.Code != "" || found.Verdict == Otherwise {
		return a, found, nil
	}
	for _, s := range st.saved {
		v, ok := language.At(a.Output, s[1])
		if !ok {
			return a, Result{Verdict: Otherwise, AWS: s[1] + " exists", Here: language.Show(a.Output, r.out)}, nil
		}
		r.in[s[0]], r.out[s[0]] = v, v
		if id, isText := v.(string); isText && r.ids[id] != "" {
			r.name(s[0], id, r.ids[id])
		}
	}
	return a, found, nil
}

// compare holds an answer against what is said of it. Keys go by the names of their variables, so that two runs say the same.
func (r *runner) compare(st step, a endpoint.Answer) Result {
	found := r.judged(st, a)
	names := maps.Clone(r.out)
	maps.DeleteFunc(names, func(name string, _ any) bool { return r.set.texts[name] != nil })
	found.AWS, found.Here = language.Named(found.AWS, names), language.Named(found.Here, names)
	return found
}

func (r *runner) judged(st step, a endpoint.Answer) Result {
	refusals := st.expectsError()
	switch {
	case a.Missing():
		return Result{Verdict: NotThere, AWS: "knows " + st.operation, Here: a.String()}
	case a.Code == kmsapi.AccessDeniedException && !refusals:
		return Result{Verdict: NotAsked, Here: "the caller may not: " + a.Message}
	case a.Code != "" && !refusals:
		return Result{Verdict: Otherwise, AWS: "accepted", Here: a.String()}
	}
	worst := Result{Verdict: AsAWS}
	for _, s := range st.said {
		if s.Code == "" {
			if m := s.Check(a.Output, r.out); m != nil {
				return Result{Verdict: Otherwise, AWS: m.Want, Here: m.Got}
			}
			continue
		}
		want := fmt.Sprint(language.Resolve(s.Said, r.out))
		aws := s.Code
		switch {
		case want == "(none)":
			want, aws = "", aws+", without a message"
		case !s.any:
			aws += ": " + want
		}
		switch {
		case a.Code != s.Code:
			return Result{Verdict: Otherwise, AWS: aws, Here: a.String()}
		case !s.any && !language.Like(a.Message, want):
			worst = Result{Verdict: OtherWords, AWS: aws, Here: a.String()}
		}
	}
	return worst
}
