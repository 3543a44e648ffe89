package e2e

import (
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// exitCode returns the exit code in a command's error, or 0 for nil. Any other error fails the
// test.
func exitCode(t *testing.T, err error) int {
	t.Helper()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		t.Fatal(err)
	}
	if err == nil {
		return 0
	}
	return ended.ExitCode()
}

// TestExplainAndLossExitCodes checks the output and exit codes of `meridian explain`, before and
// after a policy denies access and with --as-of, and of `meridian loss`.
func TestExplainAndLossExitCodes(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := serve(t)
	client := c.retryingClient(east)
	key := client.Make(false)
	m, err := client.Describe(key)
	ok(t, err)
	root := "arn:aws:iam::" + *m.AWSAccountId + ":root"
	query := func(more ...string) []string {
		return append([]string{"explain", "--region", east, "--principal", root, "--action", "kms:Encrypt", "--key", key}, more...)
	}

	var before adminapi.ExplainResponse
	parse(t, c.do(t, query("-o", "json")...), &before)
	if !before.Allowed {
		t.Errorf("the default policy denies the request, want it allowed: %+v", before)
	}
	if before.Reason != "root" {
		t.Errorf("Reason = %q, want root", before.Reason)
	}
	if want := "Enable IAM User Permissions"; !strings.Contains(before.By, want) {
		t.Errorf("deciding statement %q lacks %q", before.By, want)
	}
	if before.Region != east {
		t.Errorf("Region = %q, want %q", before.Region, east)
	}
	if before.Seq == 0 {
		t.Error("the explanation has no log position")
	}

	policy := `{"Version":"2012-10-17","Statement":[
		{"Sid":"All","Effect":"Allow","Principal":{"AWS":"` + root + `"},"Action":"kms:*","Resource":"*"},
		{"Sid":"NoEncrypt","Effect":"Deny","Principal":"*","Action":"kms:Encrypt","Resource":"*","Condition":{"StringNotEquals":{"kms:EncryptionContext:app":"x"}}}]}`
	_, err = client.PutKeyPolicy(t.Context(), &kms.PutKeyPolicyInput{KeyId: &key, Policy: &policy})
	ok(t, err)
	after, err := c.run(query()...)
	if code := exitCode(t, err); code != 1 {
		t.Errorf("exit code %d of a denial: %v", code, err)
	}
	for _, words := range []string{"denied (", "NoEncrypt", "error: User: " + root + " is not authorized to perform: kms:Encrypt"} {
		if !strings.Contains(after, words) {
			t.Errorf("%q lacks %q", after, words)
		}
	}
	if out, err := c.run(query("--context", "app=x")...); err != nil || !strings.HasPrefix(out, "allowed (") || !strings.Contains(out, "near: ") {
		t.Errorf("with the context that the statement wants: %q, %v", out, err)
	}
	if out, err := c.run(query("--as-of", strconv.FormatUint(before.Seq, 10))...); err != nil || !strings.HasPrefix(out, "allowed (") {
		t.Errorf("as it was before: %q, %v", out, err)
	}

	alone := client.Make(true)
	if out, err := c.run("loss", east); exitCode(t, err) != 1 || !strings.Contains(out, alone) {
		t.Errorf("a key that is in one Region alone would be lost with it: %q, %v", out, err)
	}

	for _, wrong := range [][]string{
		{"explain", "--principal", root},
		{"explain", "--principal", root, "--action", "kms:Fly", "--key", key},
		{"explain", "--principal", "nobody", "--action", "kms:Encrypt", "--key", key},
		query("--as-of", "yesterday"),
		query("--context", "app"),
		query("--grant-token", "none"),
		query("--region", "mars-1"),
	} {
		if out, err := c.run(wrong...); exitCode(t, err) != 2 || out != "" {
			t.Errorf("%q printed %q and ended with %v, want no output and exit code 2", wrong, out, err)
		}
	}
}
