package rules

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestRuleString(t *testing.T) {
	const root = "arn:aws:iam::" + account + ":root"
	for want, rule := range map[string]Rule{
		"throttle on every operation":                 {Effect: Throttle, Probability: 1, Attempts: AttemptsOne},
		"outage (hang) on Sign in eu-west-1, for 30s": {Effect: Outage, Mode: ModeHang, Operation: "Sign", Region: "eu-west-1", For: "30s"},
		"latency (uniform: [1s, 2s]) on every operation, skip 1, count 2, probability 0.5, all attempts": {
			Effect: Latency, Latency: "uniform:\n  [1s, 2s]", Skip: 1, Count: 2, Probability: 0.5, Attempts: AttemptsAll,
		},
		"stale-read (NotFoundException) on every operation after CreateAlias, key alias/app": {
			Effect: StaleRead, Error: "NotFoundException", After: "CreateAlias", Key: "alias/app",
		},
		"error on every operation, account " + account + ", caller " + root: {Effect: Error, Account: account, Caller: root},
	} {
		if got := newSet(t, rule).List()[0].String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDelayKeepsItsJSONForm(t *testing.T) {
	for _, text := range []string{`"200ms"`, `"0"`, `"{uniform: [1s, 2s]}"`, `{"uniform":["1s","2s"]}`} {
		var d Delay
		if err := json.Unmarshal([]byte(text), &d); err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(d); err != nil || string(got) != text {
			t.Errorf("%s became %s, %v", text, got, err)
		}
	}
}

func TestAPIError(t *testing.T) {
	const (
		foreign  = "arn:aws:kms:eu-west-1:444455556666:key/" + keyID
		aliasARN = "arn:aws:kms:us-east-1:" + account + ":alias/app"
	)
	failWith := func(code string) Rule { return Rule{Effect: Error, Error: code} }
	for _, c := range []struct {
		rule      Rule
		key, want string
	}{
		{Rule{Effect: Error, Message: "m"}, "", "500 KMSInternalException: m"},
		{Rule{Effect: Throttle, Message: "m"}, "", "400 ThrottlingException: m"},
		{Rule{Effect: Outage, Message: "m"}, "", "500 KMSInternalException: m"},
		{Rule{Effect: Outage, Mode: ModeRefuse}, "", ""},
		{Rule{Effect: Outage, Mode: ModeHang}, "", ""},
		{Rule{Effect: LostResponse}, "", ""},
		{failWith("NotFoundException"), foreign, "400 NotFoundException: Key '" + foreign + "' does not exist"},
		{failWith("NotFoundException"), "alias/app", "400 NotFoundException: Alias " + aliasARN + " is not found."},
		{failWith("DisabledException"), "alias/app", "400 DisabledException: " + aliasARN + " is disabled."},
		{failWith("DisabledException"), fmt.Sprintf("%*s", maxText+1, ""), "400 DisabledException: * is disabled."},
		{failWith("TagException"), "", "400 TagException: The request was rejected with TagException."},
	} {
		var got string
		if e := c.rule.APIError(request(`{"KeyId":"` + c.key + `"}`)); e != nil {
			got = fmt.Sprintf("%d %s: %s", e.StatusCode(), e.Code, e.Message)
		}
		if got != c.want {
			t.Errorf("%v: got %q, want %q", c.rule, got, c.want)
		}
	}
}
