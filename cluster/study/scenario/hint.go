package scenario

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/shorthand"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// hint says what to write instead, if the way in which the request is written explains an unexpected error. The
// parser accepts such requests, because a scenario may expect their errors.
func (ra *requestAction) hint(r *runner, response world.Response) string {
	if response.Code == "" || len(ra.input) == 0 {
		return ""
	}
	if response.Code == kmsapi.SerializationException {
		return cmp.Or(ra.bytesHint(r.vars), ra.typeHint(r.vars))
	}
	for _, field := range []string{"ReplicaRegion", "PrimaryRegion"} {
		region, _ := language.Resolve(ra.input[field], r.vars).(string)
		if regionPattern.MatchString(region) && !slices.Contains(r.backend.Regions(), region) {
			return r.scenario.regionHint(region)
		}
	}
	return ""
}

// bytesHint corrects the first blob field of the request whose value is not base64.
func (ra *requestAction) bytesHint(vars map[string]any) string {
	for _, field := range blobFields(ra.operation) {
		written := ra.input[field]
		text, isText := language.Resolve(written, vars).(string)
		_, err := base64.StdEncoding.DecodeString(text)
		if written == nil || (isText && err == nil) {
			continue
		}
		if len(language.Variables(written)) > 0 { // they do not expand after text:
			return field + " takes bytes: use a variable that was saved from a blob, or text:WORD"
		}
		if !isText {
			text = language.Show(written, nil)
		}
		return fmt.Sprintf("%s takes bytes: write %s=%s", field, field, textLiteral(text))
	}
	return ""
}

// namesFile reports whether the AWS CLI would replace a field's value with the contents of a file.
func namesFile(value string) bool {
	scheme, _, isURL := strings.Cut(unquoteShell(value), "://")
	return isURL && (scheme == "file" || scheme == "fileb")
}

// typeHint names the first field of the request whose value has the wrong type, which the server's error does not.
func (ra *requestAction) typeHint(vars map[string]any) string {
	input := ra.resolveInput(vars)
	for _, name := range slices.Sorted(maps.Keys(input)) {
		t := fieldType(ra.operation, name)
		encoded, _ := json.Marshal(input[name]) // cannot fail: the request has been sent
		if json.Unmarshal(encoded, reflect.New(t).Interface()) == nil {
			continue
		}
		if t == timestampType {
			return name + " takes seconds since 1970, or a date without quotes such as 2026-06-01T12:00:00Z"
		}
		if shorthand.Applies(t) {
			return name + " takes " + shorthand.Form(t)
		}
		return "the value of " + name + " has the wrong type"
	}
	return ""
}

// hintAtFailure adds the hints for a request that has failed its step.
func (ra *requestAction) hintAtFailure(ctx context.Context, r *runner, req world.Call, response world.Response) {
	r.hints = append(r.hints, r.pendingForRequest(ctx, req, response)...)
	r.hints = append(r.hints, roleHints(response)...)
	wasServed := slices.Contains(ra.expectedCodes, language.Unavailable) && !unavailable(response)
	if wasServed && r.scenario.racesLeader() {
		r.hints = append(r.hints, missedLeaderHint)
	}
	if response.Code == "" || ra.asked || ra.expectsError {
		return
	}
	expectation := "expect error " + response.Code
	if unavailable(response) {
		expectation = "expect unavailable"
	}
	r.hints = append(r.hints,
		"to print the error and go on, write `ask` before the request; to require it, add `"+expectation+"` below")
}

// roleHints explains a denial for lack of an IAM policy, which only AWS's message distinguishes from other denials.
func roleHints(response world.Response) []string {
	lacksPolicy := strings.Contains(response.Text, "because no "+policy.LayerIdentity.Name())
	if response.Code != kmsapi.AccessDeniedException || !lacksPolicy {
		return nil
	}
	const cause = "a scenario's role has no IAM policy for its own account, "
	if !strings.Contains(response.Text, ":key/") { // as for CreateKey, or for an alias
		return []string{cause + "and no key policy can allow this: omit `as`"}
	}
	return []string{cause + "so the key's policy or a grant, including any constraints, must allow the request"}
}

// Reasons why a scenario's request left no uncommitted Raft entry.
const (
	isolatedLeaderHint = "unlike in the Raft paper, a leader that is merely isolated appends nothing while a " +
		"follower may hold a read lease; `meridian scenario show an-entry-is-overwritten` has an uncommitted entry"
	missedLeaderHint = "the request must reach the leader in the half second before that steps down, and a busy " +
		"machine or another client's write can take that time; run it again while the cluster is quiet"
)

// hintAtCondition adds the hint for a false condition that expects an uncommitted Raft entry after a partition.
func (r *runner) hintAtCondition(c condition) {
	expectsUncommitted := slices.ContainsFunc(operands(c), func(operand condition) bool {
		log, isLog := operand.(logCondition)
		return isLog && log.stage == stageUncommitted
	})
	partitionsNodes := slices.Contains(r.scenario.Needs(), world.IntraRegionFaults)
	hint := isolatedLeaderHint
	if r.scenario.racesLeader() {
		hint = missedLeaderHint
	}
	if expectsUncommitted && partitionsNodes && !slices.Contains(r.hints, hint) {
		r.hints = append(r.hints, hint)
	}
}

// textLiteral returns the word that stands for the bytes of text.
func textLiteral(text string) string {
	quoted := strconv.Quote(text)
	if strings.ContainsAny(quoted, ` \[]{}`) {
		return language.Text + quoted
	}
	return language.Text + text
}

// regionPattern matches what could be the name of a Region.
var regionPattern = regexp.MustCompile(`^([a-z]+-){2,3}[0-9]+$`)

// regionHint says how to add a Region to the scenario.
func (s *Scenario) regionHint(region string) string {
	if len(s.Regions) >= maxRegions {
		return "to use " + region + ", replace another Region in the `regions` line"
	}
	return fmt.Sprintf("to use %s, write `regions %s %s` before the first step",
		region, strings.Join(s.Regions, " "), region)
}
