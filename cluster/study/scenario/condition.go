package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// condition is a predicate on the backend's state, used by "check", "wait until" and "hold" steps.
type condition interface {
	// holds evaluates the condition once. If ok is false, got describes the observed state.
	holds(ctx context.Context, r *runner) (ok bool, got string, err error)
}

// parseCondition parses one of the following conditions, or several joined by "and":
//
//	PLACE $key is STATE [PRIMARY|REPLICA] | PLACE $key is PRIMARY|REPLICA | PLACE $key is missing
//	PLACE $key PATH = VALUE | PLACE $key rotations N
//	PLACE $store is STATE [CODE]
//	$ciphertext decrypts in PLACE | $ciphertext fails in PLACE [CODE]
//	PLACE answers | PLACE silent | NODE is [not] leader | converged | invariants hold
//	losing REGION costs nothing|WHAT... of $key | REGION is behind REGION in $key
//	REGION has caught up with REGION in $key
//	PLACE has no|uncommitted|applied OPERATION [on one node|on a majority]
func (p *parser) parseCondition(words []string) (condition, error) {
	if at := slices.Index(words, "and"); at > 0 {
		first, err := p.parseCondition(words[:at])
		if err != nil {
			return nil, err
		}
		second, err := p.parseCondition(words[at+1:])
		return andCondition{first, second}, err
	}

	text := strings.Join(words, " ")
	if len(words) > 0 {
		words = append([]string{p.placeOf(words[0])}, words[1:]...)
	}
	switch {
	case len(words) == 0:
	case slices.Equal(words, []string{"converged"}):
		return convergedCondition{}, nil
	case slices.Equal(words, []string{"invariants", "hold"}):
		return invariantsCondition{}, nil
	case len(words) > 1 && words[0] == "losing":
		return p.parseLoss(words)
	case len(words) == 6 && words[1] == "is" && words[2] == "behind" && words[4] == "in":
		return p.parseBehind(words)
	case len(words) == 8 && slices.Equal(words[1:5], []string{"has", "caught", "up", "with"}) && words[6] == "in":
		return p.parseCaughtUp(words)
	case len(words) >= 4 && words[1] == "has" && words[2] != "caught" && !p.isAboutLeader(words):
		return p.parseLogCondition(words)
	case len(words) >= 4 && words[2] == "in" && (words[1] == "decrypts" || words[1] == "fails"):
		return p.parseDecrypt(words)
	case len(words) == 2 && (words[1] == "answers" || words[1] == "silent"):
		return availabilityCondition{words[0], words[1] == "answers"}, p.checkPlace(words[0])
	case len(words) >= 4 && isAlias(words[1]):
		if err := errors.Join(p.checkPlace(words[0]), p.checkVariables(words[1])); err != nil {
			return nil, err
		}
		return parseKeyCondition(words[0], words[1], words[2:])
	case len(words) >= 4 && strings.HasPrefix(words[1], "$"):
		if err := errors.Join(p.checkPlace(words[0]), p.checkVariable(words[1])); err != nil {
			return nil, err
		}
		return parseKeyCondition(words[0], words[1], words[2:])
	case p.isAboutLeader(words):
		return p.parseLeaderCondition(words)
	}
	return nil, fmt.Errorf("invalid condition %q; use one of: %s", text, conditionForms)
}

// conditionForms lists the conditions for a syntax error.
const conditionForms = "REGION $key is STATE [PRIMARY|REPLICA], REGION $key PATH = VALUE, REGION $key rotations N, " +
	"$ciphertext decrypts in REGION, $ciphertext fails in REGION [CODE], REGION answers, REGION silent, converged, " +
	"NODE is [not] leader, losing REGION costs nothing|WHAT of $key, REGION is behind REGION in $key, " +
	"REGION has caught up with REGION in $key, " + logConditionForm + ", or invariants hold"

// andCondition holds if both of its operands hold.
type andCondition struct{ left, right condition }

func (c andCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	if ok, got, err := c.left.holds(ctx, r); !ok || err != nil {
		return false, got, err
	}
	return c.right.holds(ctx, r)
}

// operands returns the conditions that c joins with "and", or c itself.
func operands(c condition) []condition {
	if and, ok := c.(andCondition); ok {
		return append(operands(and.left), operands(and.right)...)
	}
	return []condition{c}
}

// isAlias reports whether a word that names a key is an alias instead of a variable.
func isAlias(word string) bool { return strings.HasPrefix(word, "alias/") }

// missing is the pseudo key state for which DescribeKey returns NotFoundException.
const missing = "missing"

// keyStateNames returns the key states that a condition may test for.
func keyStateNames() []string {
	return []string{
		missing, keystate.Creating, keystate.Enabled, keystate.Disabled, keystate.PendingDeletion,
		keystate.PendingImport, keystate.PendingReplicaDeletion, keystate.Updating, keystate.Unavailable,
	}
}

// parseKeyCondition parses the rest of a condition that starts with "PLACE $variable" or "PLACE alias/NAME".
func parseKeyCondition(place, name string, words []string) (condition, error) {
	roles := []string{"PRIMARY", "REPLICA"}
	switch {
	case words[0] == "is" && len(words) == 2 && slices.Contains(roles, words[1]):
		return keyStateCondition{place: place, key: name, role: words[1]}, nil
	case words[0] == "is" && len(words) <= 3 && slices.Contains(storeStateNames(), words[1]) && !isAlias(name):
		return storeStateCondition{place, name, words[1], strings.Join(words[2:], "")}, nil
	case words[0] == "is" && len(words) <= 3:
		c := keyStateCondition{place: place, key: name, state: words[1]}
		if !slices.Contains(keyStateNames(), c.state) {
			return nil, language.Unknown("state", c.state, append(keyStateNames(), roles...))
		}
		if len(words) == 3 {
			c.role = words[2]
			if !slices.Contains(roles, c.role) {
				return nil, language.Unknown("role", c.role, roles)
			}
		}
		return c, nil
	case words[0] == "rotations" && len(words) == 2:
		n, err := strconv.Atoi(words[1])
		return rotationsCondition{place, name, n}, err
	case len(words) == 3 && words[1] == "=":
		c := metadataCondition{place, name, words[0], language.Literal(words[2])}
		return c, cmp.Or(checkLiteral(c.path+" = ", words[2]), checkAssertion("DescribeKey", c.assertion()))
	}
	return nil, fmt.Errorf("invalid key condition %q: expected `is STATE`, `rotations N` or `PATH = VALUE`",
		strings.Join(words, " "))
}

// keyStateCondition tests a key's state, its role (PRIMARY or REPLICA), or both.
type keyStateCondition struct{ place, key, state, role string }

func (c keyStateCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	a, out, err := r.describe(ctx, c.place, c.key)
	if err != nil {
		return false, "", err
	}
	if a.Code != "" && a.Code != kmsapi.NotFoundException {
		return false, formatOutcome(a), nil
	}
	state := cmp.Or(textAt(out, "KeyMetadata.KeyState"), missing)
	role := ""
	if c.role != "" {
		role = textAt(out, "KeyMetadata.MultiRegionConfiguration.MultiRegionKeyType")
	}
	ok := role == c.role && (c.state == "" || state == c.state)
	got := strings.TrimSpace(fmt.Sprintf("%s in %s is %s %s", c.key, asWritten(c.place), state, role))
	region, _, _ := strings.Cut(c.place, "/")
	if named, err := arn.ParseKey(fmt.Sprint(r.vars[c.key])); err == nil && named.Region != region {
		got += ", because that ARN names the key in " + named.Region + ": to find a replica, save the KeyId"
	}
	return ok, got, nil
}

// metadataCondition tests one KeyMetadata field in the DescribeKey response.
type metadataCondition struct {
	place, key, path string
	value            any
}

func (c metadataCondition) assertion() language.Expectation {
	return language.Expectation{Path: c.path, Op: "=", Value: c.value}
}

func (c metadataCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	a, out, err := r.describe(ctx, c.place, c.key)
	if err == nil {
		err = r.recheckAssertion("DescribeKey", c.assertion(), out)
	}
	if err != nil || a.Code != "" {
		return false, formatOutcome(a), err
	}
	v, ok := jsonpath.At(out, responsepath.Canonical("DescribeKey", c.path))
	got := "absent"
	if ok {
		got = cmp.Or(language.Show(v, r.vars), `""`)
	}
	equal := ok && language.Equal(v, language.Resolve(c.value, r.vars))
	return equal, fmt.Sprintf("%s of %s in %s is %s", c.path, c.key, asWritten(c.place), got), nil
}

// rotationsCondition tests the number of rotations that ListKeyRotations returns for a key.
type rotationsCondition struct {
	place, key string
	n          int
}

func (c rotationsCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	in := map[string]any{"KeyId": r.vars[c.key]}
	if isAlias(c.key) { // ListKeyRotations takes none
		described, out, err := r.describe(ctx, c.place, c.key)
		if err != nil || described.Code != "" {
			return false, formatOutcome(described), err
		}
		in["KeyId"] = textAt(out, "KeyMetadata.KeyId")
	}
	a, err := probe(ctx, r.backend, r.expand(c.place), r.accountOf(c.key), "ListKeyRotations", "", in)
	if err != nil || a.Code != "" {
		return false, formatOutcome(a), err
	}
	var out struct{ Rotations []any }
	if err := json.Unmarshal(a.Output, &out); err != nil {
		return false, "", err
	}
	n := len(out.Rotations)
	return n == c.n, fmt.Sprintf("%s in %s has %s", c.key, asWritten(c.place), view.Count(n, "rotation")), nil
}

// decryptCondition tests whether a saved ciphertext decrypts in a Region or node.
type decryptCondition struct {
	cipher, place string
	caller        string // replaces the account or role that encrypted
	wantSuccess   bool
	code          string // expected error code; empty accepts any failure
}

func (p *parser) parseDecrypt(words []string) (condition, error) {
	c := decryptCondition{cipher: words[0], place: p.placeOf(words[3]), wantSuccess: words[1] == "decrypts"}
	if at := slices.Index(words, "as"); at >= 4 && at < len(words)-1 {
		c.caller = words[at+1]
		if err := p.useCaller(c.caller); err != nil {
			return nil, err
		}
		words = slices.Concat(words[:at], words[at+2:])
	}
	if len(words) > 5 || (len(words) == 5 && c.wantSuccess) {
		return nil, errors.New("usage: $ciphertext decrypts in REGION, or $ciphertext fails in REGION [CODE]")
	}
	if len(words) == 5 {
		c.code = words[4]
		if !slices.Contains(append(language.ErrorCodes(), world.Unavailable), c.code) {
			return nil, language.Unknown("error", c.code, language.ErrorCodes())
		}
	}
	return c, errors.Join(p.checkVariable(c.cipher), p.checkPlace(c.place))
}

func (c decryptCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	response, failure, err := c.decrypt(ctx, r)
	if err != nil {
		return false, "", err
	}
	ok, got := c.evaluate(response, failure)
	return ok, got, nil
}

// decrypt sends the request. failure describes an error or a wrong plaintext, and is otherwise empty.
func (c decryptCondition) decrypt(ctx context.Context, r *runner) (response world.Response, failure string, err error) {
	s, err := r.ciphertext(c.cipher)
	if err != nil {
		return response, "", err
	}
	s.caller = cmp.Or(c.caller, s.caller)
	response, err = s.send(ctx, r.backend, r.expand(c.place))
	if err != nil {
		return response, "", err
	}
	failure, err = s.verify(response)
	return response, failure, err
}

// evaluate reports whether the results of decrypt meet the condition, and describes them.
func (c decryptCondition) evaluate(response world.Response, failure string) (bool, string) {
	if failure == "" {
		return c.wantSuccess, c.cipher + " decrypts in " + asWritten(c.place)
	}
	codeMatches := c.code == "" || c.code == response.Code || (c.code == world.Unavailable && unavailable(response))
	got := append([]string{c.cipher + " in " + asWritten(c.place) + ": " + failure}, roleHints(response)...)
	return !c.wantSuccess && codeMatches, strings.Join(got, "; ")
}

// availabilityCondition tests whether a Region or node serves a strongly consistent read.
type availabilityCondition struct {
	place         string
	wantAvailable bool
}

func (c availabilityCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	a, err := probe(ctx, r.backend, r.expand(c.place), "", "ListKeys", "strong", map[string]any{"Limit": 1})
	if err != nil {
		return false, "", err
	}
	return unavailable(a) != c.wantAvailable, asWritten(c.place) + ": " + formatOutcome(a), nil
}

// convergedCondition holds when no Region has pending replication. It samples twice, because a
// message may be in flight during the first sample.
type convergedCondition struct{}

func (convergedCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	for sample := range 2 {
		if sample > 0 {
			if err := r.runInterval(ctx); err != nil {
				return false, "", err
			}
		}
		for _, region := range r.backend.Regions() {
			n, err := r.backend.PendingKeys(ctx, region)
			if err != nil {
				return false, region + ": " + err.Error(), nil
			}
			if n > 0 {
				return false, view.PendingText(region, "another Region", n), nil
			}
		}
	}
	return true, "the Regions have converged", nil
}

// pollAction evaluates a condition once ("check"), until it holds ("wait"), or throughout a period
// ("hold").
type pollAction struct {
	verb      string
	condition condition
	limit     time.Duration
}

func (*pollAction) needs() []world.Feature { return nil }

// run polls the condition. The verb "check" requires it to hold now, "wait" at some time within the
// limit, and "hold" until the limit.
func (a *pollAction) run(ctx context.Context, r *runner) error {
	if _, unwatched := r.audience.(noAudience); a.verb == "hold" && !unwatched {
		// Shorten the hold so that a viewer does not have to wait.
		a = &pollAction{a.verb, a.condition, min(a.limit, taskPollInterval)}
	}
	began := r.backend.Now()
	for {
		ok, got, err := a.condition.holds(ctx, r)
		if err != nil {
			return err
		}
		elapsed := r.backend.Now() - began
		switch {
		case !ok && a.verb != "wait":
			r.hintAtCondition(a.condition)
			r.hints = append(r.hints, r.pendingForCondition(ctx, a.condition)...)
			return &mismatchError{want: "the condition to hold", got: got}
		case ok && a.verb != "hold", a.verb == "hold" && elapsed >= a.limit:
			return nil
		case elapsed >= a.limit:
			r.hintAtCondition(a.condition)
			if a.limit == defaultWaitTimeout && !slices.Contains(r.hints, missedLeaderHint) {
				r.hints = append(r.hints, "to wait longer, as for a rotation under a lag profile, append `within 1h`")
			}
			return &mismatchError{want: "the condition to hold within " + a.limit.String(), got: got, timedOut: true}
		}
		if err := r.runInterval(ctx); err != nil {
			return err
		}
	}
}
