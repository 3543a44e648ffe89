package survival

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/mistake"
)

func TestDiagnosis(t *testing.T) {
	const (
		twoOutages  = "1s outage us-east-1 for 2s;5s outage us-east-1 mode refuse for 2s"
		thenSilence = "1s outage us-east-1 for 2s;5s outage us-east-1 mode hang for 11s"
		keyring     = "0 east ok GenerateDataKey; 0.1 west ok Encrypt;"
		mirrored    = "0 east ok Encrypt; 0.1 west ok Encrypt; 2 east down Encrypt; 2.1 west ok Encrypt;"
	)
	failover := func(key, result string) testRun {
		text := fmt.Sprintf("0 east ok =%s; 2 east down =%[1]s; 2.1 west %s =%[1]s", key, result)
		return testRun{faults: eastFails, requests: text, exit: 1}
	}
	limited := Options{Plan: Plan{MaxOutage: 5 * time.Second}}
	var manyRetries strings.Builder
	for n := range retryQuota {
		fmt.Fprintf(&manyRetries, "2 east error #%d; 2.1 east ok #%[1]d;", n)
	}
	for name, c := range map[string]struct {
		run      testRun
		deciding int    // its number, or 0
		want     string // the mistakes
	}{
		"another reason":    {failover("mrk-1", "ok"), 0, ""},
		"primary's ARN":     {failover(eastARN, "not-found"), 1, "arn-of-another-region"},
		"alias":             {failover("alias/a", "not-found"), 1, "alias-not-replicated"},
		"replica":           {failover("mrk-1", "not-found"), 1, "no-replica"},
		"single-Region key": {failover("1234", "not-found"), 1, "single-region-key"},
		"permissions":       {failover("mrk-1", "denied"), 1, "permissions-not-replicated"},
		"alias, at the first request": {
			testRun{faults: firstRequestThrottled, requests: "0 east throttled =alias/a; 0.1 west not-found =alias/a", exit: 1},
			1, "alias-not-replicated",
		},
		"another alias, at the first request": {
			testRun{faults: firstRequestThrottled, requests: "0 east throttled =alias/a; 0.1 west not-found =alias/b", exit: 1}, 1, "failover-rejected",
		},
		"an unrelated rejection": {
			testRun{faults: eastFails, requests: "0 east ok; 0.1 west denied; 2 east down", exit: 1}, 1, "no-failover",
		},
		"a rejection without a fault": {
			testRun{faults: firstRequestThrottled, requests: "0 east ok; 5 west denied", exit: 1}, 0, "permissions-not-replicated",
		},
		"a tolerated rejection": {testRun{faults: firstRequestThrottled, requests: "0 east ok; 5 west denied"}, 0, ""},
		"a tolerated ARN": {
			testRun{faults: firstRequestThrottled, requests: "0 east ok; 5 west not-found =" + eastARN}, 0, "arn-of-another-region",
		},

		"no retry": {
			testRun{faults: firstRequestThrottled, requests: "0 east throttled #a", exit: 1, end: time.Second}, 1, "no-retry",
		},
		"an injected error that must not be retried": {testRun{
			faults: "1s error us-east-1 --error DisabledException for 5s", requests: "2 east disabled #a", exit: 1,
		}, 1, ""},
		"a failover instead of a retry": {
			testRun{faults: firstRequestThrottled, requests: "0 east throttled #a; 0.1 west no-node #b", exit: 1}, 0, "",
		},
		"retries were used up": {
			testRun{faults: "1s error us-east-1 for 5s", requests: "2 east error #a; 3 east error #a", exit: 1},
			1, "retries-exhausted",
		},
		"unmarked retries were used up": {
			testRun{faults: "1s error us-east-1 for 5s", requests: "2 east error; 2.5 east error", exit: 1},
			1, "retries-exhausted",
		},
		"one of two clients retries": {testRun{
			faults: "1s error us-east-1 attempts first for 5s", requests: "2 east error #a; 2.1 east ok #a; 3 east error #b", exit: 1,
		}, 1, ""},
		"retry quota": {
			testRun{faults: "1s error us-east-1 attempts first for 5s", requests: manyRetries.String() + "3 east error #x", exit: 1},
			1, "retry-quota",
		},
		"a crash at the later fault": {testRun{
			faults:   "1s outage us-east-1 for 2s;5s error us-east-1 attempts fair for 2s",
			requests: "2 east down #a; 6 east error #b", exit: 1, end: 7 * time.Second,
		}, 2, "no-retry"},
		"errors counted until the end": {testRun{
			faults:   "1s error us-east-1 attempts fair for 2s;5s outage us-east-1 for 2s",
			requests: "1.5 east error #a; 2 east error #b; 6 east down #c", exit: 1,
		}, 2, "no-failover"},
		"a client without IDs stays": {
			testRun{faults: eastFails, requests: repeat(2, 10, "%d.5 east down") + "11.2 east ok", exit: 1}, 1, "no-failover",
		},

		"closed connection": {
			testRun{faults: twoOutages, requests: "2 east down; 2.1 west ok; 6 east closed", exit: 1},
			2, "no-failover-on-closed-connection",
		},
		"a timeout without a failover": {testRun{
			faults: thenSilence, requests: "2 east down; 2.1 west ok;" + repeat(5, 14, "%d.1-%[1]d.9 east held"), options: limited,
		}, 2, "no-failover-on-timeout"},
		"no timeout, after retries outlasted an outage": {testRun{
			faults:   "1s outage us-east-1 mode refuse for 1s;5s outage us-east-1 mode hang for 11s",
			requests: "1.5 east closed; 2.1 east ok; 6-16 east held; 16.1 west ok", options: limited,
		}, 2, "no-timeout"},
		"a crash when a silence ends": {
			testRun{faults: "1s outage us-east-1 mode hang for 3s", requests: "2-3.9 east held", exit: 1}, 1, "no-timeout",
		},
		"a crash at a timeout": {testRun{faults: eastSilent, requests: "2-3 east held", exit: 1}, 1, "no-failover"},
		"slow failover": {
			testRun{faults: eastFails, requests: "2 east down; 9 west ok", options: limited}, 1, "slow-failover",
		},
		"an outage too short for the failover": {testRun{
			faults:   "1s outage us-east-1 for 7s;10s outage us-east-1 for 2s",
			requests: "2 east down; 6 west ok; 10.5 east down", exit: 1,
		}, 2, "slow-failover"},
		"a crash long after the fault": {testRun{
			faults:   "1s outage us-east-1 for 4s;7s kill us-east-1 for 20s",
			requests: "2 east down #a; 3 east down #b; 6 east ok; 8-10 east canceled #c", exit: 1,
		}, 2, "no-failover"},

		"multi-keyring": {
			testRun{faults: eastFails, requests: keyring + "2 east down GenerateDataKey", exit: 1}, 1, "write-needs-every-region",
		},
		"multi-keyring in a silence": {
			testRun{faults: eastSilent, requests: keyring + "2-17 east held GenerateDataKey", options: limited},
			1, "write-needs-every-region no-timeout",
		},
		"multi-keyring whose reads fail over": {testRun{
			faults: eastFails, requests: keyring + "2 east down; 2.9 west ok; 3 east down GenerateDataKey", exit: 1,
		}, 1, "write-needs-every-region"},
		"multi-keyring that is stuck in a read": {testRun{
			faults:   "1s outage us-east-1 for 8s;10s outage us-east-1 mode hang for 11s",
			requests: keyring + repeat(2, 8, "%d east down GenerateDataKey") + "11-21 east held", options: limited,
		}, 2, "no-timeout write-needs-every-region"},
		"the slowest of two operations": {testRun{
			faults: eastFails, requests: "2 east down; 9 west ok; 10 east down Sign", options: limited,
		}, 1, "slow-failover"},
		"multi-keyring that reads": {
			testRun{faults: eastFails, requests: keyring + "2 east down", exit: 1}, 1, "no-failover",
		},
		"the same write in each Region": {
			testRun{faults: eastFails, requests: mirrored, exit: 1, end: 3 * time.Second}, 1, "write-needs-every-region",
		},
		"writes in turns": {testRun{
			faults: twoOutages, requests: mirrored + "6 east closed Encrypt; 6.1 west ok Encrypt", exit: 1, end: 7 * time.Second,
		}, 2, ""},
		"writes only after a failure": {testRun{
			faults:   twoOutages,
			requests: "0 east ok Encrypt; 2 east down Encrypt; 2.1 west ok Encrypt; 6 east closed Encrypt", exit: 1,
		}, 2, "no-failover-on-closed-connection"},

		"passed without a failover": {testRun{faults: eastFails, requests: "2 east down"}, 0, "no-failover"},
		"passed with a multi-keyring": {
			testRun{faults: eastFails, requests: keyring + "2 east down GenerateDataKey"}, 0, "write-needs-every-region",
		},
		"passed without a timeout": {testRun{faults: eastSilent, requests: "2-17 east held"}, 0, "no-timeout"},
		"passed with one failover": {testRun{faults: twoOutages, requests: "2 east down; 2.1 west ok; 6 east closed"}, 0, ""},
	} {
		r := c.run.report(t)
		var ids []string
		for _, m := range r.Mistakes {
			ids = append(ids, m.ID)
		}
		deciding := 1 + slices.IndexFunc(r.Faults, func(i Impact) bool { return i.Deciding })
		if got := strings.Join(ids, " "); got != c.want || deciding != c.deciding {
			t.Errorf("%s: fault %d and %q, want fault %d and %q", name, deciding, got, c.deciding, c.want)
		}
		if strings.Contains(c.want, "every-region") && strings.Contains(r.String(), "moved to") {
			t.Errorf("%s: the report contradicts itself:%s", name, r)
		}
	}
}

func TestAdviceFitsTheSDK(t *testing.T) {
	for sdk, want := range map[string]string{
		"Boto3": "read_timeout", "aws-sdk-go-v2": "context", "aws-sdk-js": "requestTimeout", "curl": "another Region.",
	} {
		r := testRun{faults: eastSilent, requests: "2-17 east held @" + sdk, exit: 1}.report(t)
		fix := r.Mistakes[0].Fix
		if !strings.Contains(fix, want) {
			t.Errorf("%s: advice %q lacks %q", sdk, fix, want)
		}
		if strings.Contains(fix, "boto3") != (sdk == "Boto3") {
			t.Errorf("%s: advice = %q, want it to name boto3 exactly for that SDK", sdk, fix)
		}
	}
}

func TestAdviceAgreesWithTheRequests(t *testing.T) {
	const (
		opening     = firstRequestThrottled + ";0s error us-east-1 attempts fair count 1 for 1s"
		thenSilence = "1s outage us-east-1 for 2s;5s outage us-east-1 mode hang for 16s"
		failsOver   = "2 east down; 2.1 west ok;"
	)
	limited := Options{Plan: Plan{MaxOutage: 5 * time.Second}}
	for name, c := range map[string]struct {
		run  testRun
		want string // the fixes
	}{
		"an earlier retry": {
			testRun{faults: opening, requests: "0 east throttled #a; 0.1 east ok #a; 0.2 east error #b", exit: 1}, "",
		},
		"the SDK's header": {testRun{faults: opening, requests: "0 east throttled #a /3", exit: 1}, ""},
		"an SDK that retries only throttling": {testRun{
			faults: opening, requests: "0 east throttled #a; 0.1 east ok #a; 0.2 east error #b /9 @aws-sdk-cpp", exit: 1,
		}, mistake.ForSDK("aws-sdk-cpp").ServerError},
		"a failover without a timeout": {
			testRun{faults: thenSilence, requests: failsOver + "6-21 east held", options: limited},
			"Set a timeout of a few seconds.",
		},
		"a long timeout": {
			testRun{faults: thenSilence, requests: "6-12 east held; 12 west ok", options: limited},
			"Fall back sooner. Use a shorter timeout.",
		},
		"many retries": {
			testRun{faults: eastFails, requests: "2 east down #a; 8 east down #a; 8.1 west ok", options: limited},
			"Fall back sooner. Retry less before you fall back.",
		},
		"a failover after a throttle only": {testRun{
			faults: firstRequestThrottled + ";" + eastFails, requests: "0 east throttled; 0.1 west ok; 2 east down", exit: 1,
		}, "Fall back after KMSInternalException too."},
		"a failover after the same error": {testRun{
			faults:   "1s outage us-east-1 for 2s;5s outage us-east-1 for 7s",
			requests: failsOver + "5.5 east down; 11.9 east down", options: limited,
		}, ""},
	} {
		r := c.run.report(t)
		var fixes []string
		for _, m := range r.Mistakes {
			fixes = append(fixes, m.Fix)
		}
		if r.Verdict != ProgramFailed || strings.Join(fixes, "|") != c.want {
			t.Errorf("%s: want %q:%s", name, c.want, r)
		}
	}
}
