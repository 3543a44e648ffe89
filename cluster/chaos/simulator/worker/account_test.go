package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestAccount plays a handoff that a partition and the loss of a leader interrupt.
func TestAccount(t *testing.T) {
	sizetest.Slow(t)
	schedule, err := chaos.ParseSchedule(`
1s lag by 1s for 3s
1500ms move-primary eu-west-1
2s partition us-east-1 eu-west-1 for 3s
3s kill us-east-1/leader for 1s
`)
	if err != nil {
		t.Fatal(err)
	}
	settings := simulator.Settings{Regions: operate.DefaultRegions()[:2], Clients: 2, Schedule: schedule}
	trial := settings.Trial(1)
	trial.Operations = []string{"DescribeKey", "Encrypt"} // only the schedule moves a primary
	synctest.Test(t, func(t *testing.T) {
		w := newSimulation(t, nodetest.TempDir(t), simulator.Job{Trial: trial})
		result := w.play()
		w.log.close()
		if result.Report == nil {
			t.Fatal(result.Rejected)
		}
		if result.Result() != "ok" {
			t.Errorf("verdict = %s, want ok:\n%s", result.Result(), result.Report)
		}
		if result.Situations[simulator.ElectionInHandoff] == 0 {
			t.Errorf("situations %v lack %q", result.Situations, simulator.ElectionInHandoff)
		}
		account := func(filter simulator.Filter) string {
			var text strings.Builder
			if err := w.writeAccount(&text, result.Report, filter); err != nil {
				t.Fatal(err)
			}
			return text.String()
		}
		checkDetails(t, account(simulator.Filter{}))
		handoff := regexp.MustCompile(`(mrk-\w+): HandoffBegun .*eu-west-1`)
		key := handoff.FindStringSubmatch(account(simulator.Filter{}))[1]
		arn := "arn:aws:kms:us-east-1:000000000000:key/" + key
		checkAccount(t, account(simulator.Filter{From: time.Second, To: 20 * time.Second, Key: arn}), key)
	})
}

// checkDetails checks for what a reader needs in order to find the cause of a violation.
func checkDetails(t *testing.T, account string) {
	for _, want := range []string{
		`fault +us-east-1/. +the process dies`,
		`request +us-east-1 +writer us-east-1/1 UpdateKeyDescription \S+ {"description":"client `,
		`response +us-east-1/1 +reader us-east-1/1 DescribeKey \S+: ok {"state":`,
		`attempt +us-east-1 +reader us-east-1/. \w+, attempt 1 of [23], sent at \d`,
		`election +us-east-1/. .*"Node at us-east-1/. `,
	} {
		if !regexp.MustCompile(want).MatchString(account) {
			t.Errorf("the account lacks %s", want)
		}
	}
}

func checkAccount(t *testing.T, account, key string) {
	pattern := strings.Join([]string{
		`fault +begun: lag`,
		`fault +begun: kill`,
		`election +us-east-1/. +INFO msg=leading`,
		`fault +ended: cut`,
		`replication +\S+ +sends (record|status)`,
		`replication +\S+ +acknowledged: `,
	}, `(?s:.*)`)
	if !regexp.MustCompile(pattern).MatchString(account) || !strings.Contains(account, " from us-east-1)") {
		t.Errorf("the account does not match %s:\n%s", pattern, account)
	}
	last := 1.0
	for line := range strings.Lines(account) {
		fields := strings.Fields(line)
		at, _ := strconv.ParseFloat(fields[0], 64)
		aboutKeys := !strings.Contains("fault election log attempt", fields[1]) // only its request names the key
		if at < last || at > 20 || (aboutKeys && !strings.Contains(line, key) && !strings.Contains(line, "alias/")) {
			t.Fatalf("after %.3f s, the account has %s", last, line)
		}
		last = at
	}
}
