package compare_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// Run deletes its own keys and aliases, Clean deletes those of a killed run, and neither touches
// other keys.
func TestRunAndCleanRemoveOwnResources(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-east-1", "eu-west-1"))
	east := kms.NewFromConfig(service.Config("us-east-1"))
	make := func(description, alias string) string {
		key, err := east.CreateKey(t.Context(), &kms.CreateKeyInput{Description: &description})
		if err == nil {
			_, err = east.CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: &alias, TargetKeyId: key.KeyMetadata.KeyId})
		}
		if err != nil {
			t.Fatal(err)
		}
		return *key.KeyMetadata.KeyId
	}
	orders := make("orders", "alias/orders")
	here, quiet := endpoint.Endpoint{URL: service.URL}, compare.Options{Notify: t.Errorf}
	set, err := compare.Builtin()
	if err != nil {
		t.Fatal(err)
	}
	claims, err := set.Choose("aliases", "primary-waits-for-replicas")
	if err != nil {
		t.Fatal(err)
	}
	report, err := compare.Run(t.Context(), claims, here, quiet)
	if err != nil {
		t.Fatal(err)
	}
	text := report.Text(report.Results, nil)
	if worse, _ := report.CompareWith(nil, compare.Strictness{}); len(worse) > 0 {
		t.Errorf("%d claims do not match, want none:\n%s", len(worse), text)
	}
	if !strings.Contains(text, "aliases") {
		t.Errorf("the report does not mention aliases:\n%s", text)
	}
	wantOnlyKey(t, east, orders)

	make("meridian-compare-12345678", "alias/meridian-compare-12345678-a")
	if n, err := compare.Clean(t.Context(), here, quiet); err != nil || n != 1 {
		t.Errorf("%d keys, %v", n, err)
	}
	wantOnlyKey(t, east, orders)
}

// wantOnlyKey fails the test unless id is the only key that has an alias or is not pending
// deletion.
func wantOnlyKey(t *testing.T, client *kms.Client, id string) {
	t.Helper()
	aliases, err := client.ListAliases(t.Context(), &kms.ListAliasesInput{})
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range aliases.Aliases {
		if a.TargetKeyId != nil && *a.TargetKeyId != id {
			t.Errorf("alias %s was not deleted", *a.AliasName)
		}
	}
	keys, err := client.ListKeys(t.Context(), &kms.ListKeysInput{Limit: aws.Int32(1000)})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range keys.Keys {
		d, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: k.KeyId})
		if err != nil {
			t.Fatal(err)
		}
		if waits := strings.HasPrefix(string(d.KeyMetadata.KeyState), "Pending"); waits == (*k.KeyId == id) {
			t.Errorf("%s is %s", *k.KeyId, d.KeyMetadata.KeyState)
		}
	}
}

// A report shows the values of variables, shortens long ones, and marks only a difference whose
// verdict is the known one.
func TestReportShowsValuesAndKnownDifferences(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-east-1"))
	long := strings.Repeat("x", 200)
	set, err := read("text long " + long + "\nsource measured 2026\nclaim a-b A sentence\n" +
		"CreateKey Description=$run-$long\nexpect KeyMetadata.Arn = arn:$partition:kms:$region:none")
	kmstest.OK(t, err)
	var started []string
	progress := func(_ int, next *compare.Claim) { started = append(started, next.ID) }
	report, err := compare.Run(t.Context(), set.Claims, endpoint.Endpoint{URL: service.URL}, compare.Options{Progress: progress})
	kmstest.OK(t, err)
	if len(started) != 1 || !report.Meridian {
		t.Errorf("got progress for %v, and Meridian = %t", started, report.Meridian)
	}
	result := report.Results[0]
	if !strings.HasPrefix(result.Request, "CreateKey Description=meridian-compare-") || !strings.HasSuffix(result.Request, "-"+long[:120]+"…") {
		t.Errorf("got the request %s", result.Request)
	}
	if want := "KeyMetadata.Arn = arn:aws:kms:us-east-1:none"; result.Expected != want {
		t.Errorf("got the expectation %q, want %q", result.Expected, want)
	}
	for verdict, marked := range map[compare.Verdict]bool{compare.Differs: true, compare.MessageDiffers: false} {
		text := report.Text(report.Results, compare.Known{"a-b": {Verdict: verdict, Reason: "on purpose"}})
		if strings.Contains(text, "known on purpose\n") != marked {
			t.Errorf("known as %s:\n%s", verdict, text)
		}
	}
}

func TestRunFailsAtUnreachableEndpoint(t *testing.T) {
	set, err := compare.Builtin()
	if err != nil {
		t.Fatal(err)
	}
	_, err = compare.Run(t.Context(), set.Claims, endpoint.Endpoint{URL: "http://127.0.0.1:1"}, compare.Options{})
	if !errors.Is(err, compare.ErrNoResults) {
		t.Error(err)
	}
}

// The plan shows the cost and IAM actions of a run before it starts in a real account.
func TestPlan(t *testing.T) {
	set, err := compare.Builtin()
	if err != nil {
		t.Fatal(err)
	}
	claims, err := set.Choose("usage-before-state", "replicate-twice")
	if err != nil {
		t.Fatal(err)
	}
	p := compare.PlanOf(claims)
	if p.Keys != 4 { // the discovery key, $macOff, $family and its replica
		t.Errorf("%d keys", p.Keys)
	}
	if text := p.Describe("https://kms.us-east-1.amazonaws.com", compare.Options{}); !strings.Contains(text, `"kms:ReplicateKey"`) || !strings.Contains(text, "4 US dollars a month") {
		t.Error(text)
	}
}

// Cleanup cannot delete AWS managed keys, so the plan must name them.
func TestPlanNamesManagedKeys(t *testing.T) {
	text := compare.PlanOf(choose(t, "managed-policy-sns")).Describe("https://kms.us-east-1.amazonaws.com", compare.Options{})
	if !strings.Contains(text, "stay in the account:\n  alias/aws/sns\n") {
		t.Error(text)
	}
}
