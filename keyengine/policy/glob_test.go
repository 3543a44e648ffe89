package policy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// evaluateLike evaluates a key policy with a StringLike condition on the user agent.
func evaluateLike(t testing.TB, value string, patterns ...string) policy.Decision {
	t.Helper()
	key := must(t)(policy.Parse(fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*",
		"Condition":{"StringLike":{"aws:UserAgent":["%s"]}}}]}`, strings.Join(patterns, `","`))))
	root := &policy.Principal{Kind: policy.Root, ARN: "arn:aws:iam::111122223333:root", Account: "111122223333"}
	return policy.Evaluate(&policy.Request{
		Principal: root, Action: "kms:Decrypt", Resource: policy.Resource{ARN: "arn:aws:kms:us-east-1:111122223333:key/k", Account: root.Account},
		Context: policy.Values{"aws:useragent": {value}},
	}, &policy.Policies{Resource: key})
}

// TestPathologicalWildcards uses patterns that would make a backtracking matcher slow. Each must
// either finish within the work budget or be denied with TooManySteps.
func TestPathologicalWildcards(t *testing.T) {
	value := strings.Repeat("a", 55<<10)
	backtracking := strings.Repeat("*"+strings.Repeat("a", 100), 30) + "b*"
	for name, tt := range map[string]struct {
		patterns []string
		reason   policy.Reason
	}{
		"text between wildcards": {[]string{"*" + strings.Repeat("a", 4000) + "b*"}, policy.NoResource},
		"many wildcards":         {[]string{backtracking, backtracking, backtracking, backtracking}, policy.NoResource},
		"single characters":      {[]string{"*" + strings.Repeat("a", 3900) + "?b*"}, policy.TooManySteps},
		"too many patterns":      {strings.Split(strings.TrimSuffix(strings.Repeat("*b,", 5000), ","), ","), policy.TooManySteps},
		"typical patterns":       {[]string{"*aaa*", "Boto3/*"}, policy.ByRoot},
	} {
		began := time.Now()
		if d := evaluateLike(t, value, tt.patterns...); d.Reason != tt.reason {
			t.Errorf("%s: %v, want %v", name, d.Reason, tt.reason)
		}
		t.Logf("%s: %v", name, time.Since(began))
	}
}

// TestWildcards compares wildcard matching with a naive recursive matcher on random short inputs.
func TestWildcards(t *testing.T) {
	var means func(pattern, value []rune) bool
	means = func(pattern, value []rune) bool {
		switch {
		case len(pattern) == 0:
			return len(value) == 0
		case pattern[0] == '*':
			return means(pattern[1:], value) || len(value) > 0 && means(pattern, value[1:])
		case len(value) == 0:
			return false
		}
		return (pattern[0] == '?' || pattern[0] == value[0]) && means(pattern[1:], value[1:])
	}
	rapid.Check(t, func(r *rapid.T) {
		pattern := rapid.StringOfN(rapid.SampledFrom([]rune("*?abé")), 1, 9, -1).Draw(r, "pattern")
		value := rapid.StringOfN(rapid.SampledFrom([]rune("abé")), 1, 9, -1).Draw(r, "value")
		if got, want := evaluateLike(t, value, pattern).Allowed, means([]rune(pattern), []rune(value)); got != want {
			r.Errorf("%q like %q: %v", value, pattern, got)
		}
	})
}
