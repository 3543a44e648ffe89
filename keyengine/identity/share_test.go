package identity

import (
	"fmt"
	"strings"
	"testing"
)

const (
	key1 = "arn:aws:kms:us-east-1:111122223333:key/00000000-0000-4000-8000-000000000001"
	key2 = "arn:aws:kms:us-east-1:111122223333:key/00000000-0000-4000-8000-000000000002"
)

// TestExampleShares checks the generated AWS_RAM policy and the list of keys shared with each
// account.
func TestExampleShares(t *testing.T) {
	d := example(t)
	text, document := d.SharedPolicy(key1)
	for _, part := range []string{`"Sid" : "AWSRAMPermissionKMSKeySymmetricEncryption"`, `"AWS" : "arn:aws:iam::444455556666:root"`, `"kms:GrantIsForAWSResource" : "true"`, `"Resource" : "` + key1 + `"`} {
		if document == nil || !strings.Contains(text, part) {
			t.Errorf("the policy AWS_RAM lacks %s: %s", part, text)
		}
	}
	for account, want := range map[string]string{"444455556666": "[" + key1 + "]", "999988887777": "[]", "111122223333": "[]"} {
		if got := fmt.Sprint(d.SharedWith(account)); got != want {
			t.Errorf("shared with %s: %s, want %s", account, got, want)
		}
	}
	var none *Directory
	if text, document := none.SharedPolicy(key1); text != "" || document != nil {
		t.Errorf("without a file, SharedPolicy = %q, %v; want no policy", text, document)
	}
	if got := none.SharedWith("444455556666"); got != nil {
		t.Errorf("without a file, SharedWith = %v, want nil", got)
	}
	if len(none.Shares()) != 0 {
		t.Errorf("without a file, Shares = %+v, want none", none.Shares())
	}
}

func TestInvalidShares(t *testing.T) {
	for text, want := range map[string]string{
		`{keys: [` + key1 + `]}`:                                                              "line 2: a share needs at least one key and one principal",
		`{principals: ["444455556666"]}`:                                                      "line 2: a share needs at least one key",
		`{keys: [alias/a], principals: ["444455556666"]}`:                                     `"alias/a" is not the ARN of a key`,
		`{keys: [` + key1 + `], principals: [bob]}`:                                           `"bob" is neither an account`,
		`{keys: [` + key1 + `], principals: ["arn:aws:iam::444455556666:user/bob"]}`:          `unknown principal "arn:aws:iam::444455556666:user/bob"`,
		`{keys: [` + key1 + `], principals: ["444455556666"], actions: ["kms:PutKeyPolicy"]}`: `a share cannot allow "kms:PutKeyPolicy"`,
		`{keys: [` + key1 + `], principals: ["444455556666"], actions: ["kms:CreateGrant"]}`:  `cannot allow "kms:CreateGrant"`,
		`{keys: [` + key1 + `], principals: ["444455556666"], actions: ["s3:GetObject"]}`:     `cannot allow "s3:GetObject"`,
		`{key: ` + key1 + `}`: "did you mean keys?",
		`{keys: [` + key1 + `], principals: [` + strings.Repeat(`"444455556666", `, 299) + `"444455556666"]}`: "",
	} {
		_, err := Parse([]byte("shares:\n- " + text + "\naccounts: [{id: \"444455556666\"}]\n"))
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%.200s: %v, want %q", text, err, want)
		}
	}
	var many strings.Builder
	many.WriteString("shares:\n")
	for range 3 {
		many.WriteString("- {keys: [" + key1 + "], principals: [" + strings.Repeat(`"444455556666", `, 499) + "\"444455556666\"]}\n")
	}
	if _, err := Parse([]byte(many.String())); err == nil || !strings.Contains(err.Error(), "over the limit of 32768") {
		t.Errorf("a policy that is too long: %v", err)
	}
	bomb := "shares:\n- &a {keys: &k [" + strings.Repeat(key1+", ", 499) + key1 + "], principals: &p [" + strings.Repeat(`"444455556666", `, 499) + "\"444455556666\"]}\n" + strings.Repeat("- *a\n", 400)
	if _, err := Parse([]byte(bomb)); err == nil || !strings.Contains(err.Error(), "policies exceed the total limit") {
		t.Errorf("expanded shares over the size limit: %.200v", err)
	}
}

// TestChangeShares checks that editing shares preserves the rest of the identity file.
func TestChangeShares(t *testing.T) {
	both := []string{key1, key2}
	shares := []Share{{Keys: both, Principals: []string{"444455556666", "999988887777"}}, {Keys: []string{key2}, Principals: []string{"444455556666"}, Actions: []string{"kms:Sign"}}}
	for _, c := range []struct {
		keys, principals []string
		want             string
	}{
		{nil, nil, "[{[1 2] [4 9] []} {[2] [4] [kms:Sign]}]"},
		{both[:1], nil, "[{[2] [4 9] []} {[2] [4] [kms:Sign]}]"},
		{both[1:], []string{"444455556666"}, "[{[1] [4 9] []} {[2] [9] []}]"},
		{both, nil, "[]"},
	} {
		left := fmt.Sprint(RemoveFromShares(shares, c.keys, c.principals))
		left = strings.NewReplacer(key1, "1", key2, "2", "444455556666", "4", "999988887777", "9").Replace(left)
		if left != c.want {
			t.Errorf("without %v for %v: %s, want %s", c.keys, c.principals, left, c.want)
		}
	}
	text := []byte("# who calls\naccounts:\n  - id: \"444455556666\" # a partner\nshares: []\n")
	for _, text := range [][]byte{text, nil} {
		out, err := WithShares(text, shares)
		if err != nil {
			t.Fatal(err)
		}
		d, err := Parse(out)
		if err != nil {
			t.Fatalf("the changed file does not parse: %v\n%s", err, out)
		}
		if fmt.Sprint(d.Shares()) != fmt.Sprint(shares) {
			t.Errorf("shares = %v, want %v", fmt.Sprint(d.Shares()), fmt.Sprint(shares))
		}
		if text != nil && !strings.Contains(string(out), "# a partner") {
			t.Errorf("the changed file lost its comment:\n%s", out)
		}
	}
	if _, err := WithShares(text, []Share{{Keys: []string{"alias/a"}, Principals: []string{"444455556666"}}}); err == nil {
		t.Error("WithShares accepted an invalid share")
	}
	if _, err := WithShares([]byte("- 1"), nil); err == nil {
		t.Error("WithShares accepted a YAML list")
	}
}

func TestEndShares(t *testing.T) {
	const account, root, role = "444455556666", "arn:aws:iam::444455556666:root", "arn:aws:iam::444455556666:role/app"
	for _, tc := range []struct {
		shared, key, ended string
		ok                 bool
	}{
		{account, key1, root, true},
		{root, key1, account, true},
		{role, key1, "", true},
		{account, key1, role, false},
		{role, key1, account, false},
		{account, key2, "", false},
	} {
		shares := []Share{{Keys: []string{key1}, Principals: []string{tc.shared}}}
		left, err := EndShares(shares, []string{tc.key}, strings.Fields(tc.ended))
		if (err == nil) != tc.ok || len(left) > 0 {
			t.Errorf("%+v: left %v, with the error %v", tc, left, err)
		}
	}
}

func TestMergeShares(t *testing.T) {
	with := func(principals string) []Share {
		return []Share{{Keys: []string{key1}, Principals: strings.Fields(principals)}}
	}
	current, was, is := with("kept removed added both"), with("kept removed ended"), with("kept ended new both")
	var got []string
	for _, s := range MergeShares(current, was, is) {
		got = append(got, s.Principals...)
	}
	if want := "[kept new both added]"; fmt.Sprint(got) != want {
		t.Errorf("the key is shared with %v, want %s", got, want)
	}
}
