package compare_test

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/meridian-kms/meridian/cluster/compare"
)

// read parses text as a claim file, with the shared key $mac available.
func read(text string) (*compare.Set, error) {
	return compare.Read(fstest.MapFS{"keys.txt": {Data: []byte("key mac KeySpec=HMAC_256\n")}, "some.txt": {Data: []byte(text)}})
}

func TestParseRejectsInvalidClaims(t *testing.T) {
	const head = "source measured 2026\nclaim a-b A sentence\n"
	for text, want := range map[string]string{
		"claim a-b A sentence":                                                               "no source",
		"source hearsay 2026":                                                                `unknown rank "hearsay"`,
		"source measured":                                                                    "needs a year",
		"source measured a.json date=2026-09-12":                                             "needs confidence=high",
		"source measured a.json date=2026-13-01 confidence=low":                              "needs a date",
		"source measured a.json confidence=low":                                              "needs a date",
		"source measured 2026\nclaim A_B A sentence":                                         "lower-case-id",
		head + "DescribeKey KeyID=$mac":                                                      `did you mean "KeyId"`,
		head + "DescribKey KeyId=$mac":                                                       `did you mean "DescribeKey"`,
		head + "DescribeKey KeyId=$mca":                                                      `unknown variable "$mca"`,
		head + "DescribeKey KeyId=$mac\nrefused NotFound: x":                                 `did you mean "NotFoundException"`,
		head + "refused NotFoundException: x":                                                "must follow a request",
		head + "DescribeKey KeyId=$mac\n" + head:                                             "a-b is already defined",
		head + "\n" + strings.ReplaceAll(head, "a-b", "c-d"):                                 "claim a-b has no requests",
		head + "DeleteAlias AliasName=alias/production":                                      "could name an existing resource",
		head + "DisableKey KeyId=" + strings.Repeat("a", 8) + "-1234-1234-1234-123456789012": "could name an existing resource",
		head + "DeleteCustomKeyStore CustomKeyStoreId=cks-1":                                 "affects custom key stores",

		head + "CreateGrant KeyId=alias/aws/s3": "could name an existing resource",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\nerror %v, want %s", text, err, want)
		}
	}
}

// Every built-in claim parses, and documented claims cite an AWS documentation page.
func TestBuiltinClaims(t *testing.T) {
	set, err := compare.Builtin()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range set.Claims {
		if c.Source.Rank == compare.Documented && !strings.HasSuffix(c.Source.Reference, ".html") {
			t.Errorf("%s: %q is not an AWS documentation page", c.ID, c.Source.Reference)
		}
	}
}

func TestSourceHasDateAndConfidence(t *testing.T) {
	set, err := read("source measured a.json date=2026-09-12 confidence=medium\nclaim a-b A sentence\nDescribeKey KeyId=$mac")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := set.Claims[0].Source.String(), "measured a.json, 2026-09-12, medium confidence"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// An operation name selects only the claims that assert on that operation, each once.
func TestChoose(t *testing.T) {
	set, err := read("source measured 2026\nclaim a-b A sentence\nEnableKey KeyId=$mac\nDescribeKey KeyId=$mac\nexpect KeyMetadata.Enabled = true\nclaim c-d Another\nEnableKey KeyId=$mac\nexpect KeyId absent")
	if err != nil {
		t.Fatal(err)
	}
	for names, want := range map[string]string{"EnableKey": "c-d", "DescribeKey": "a-b", "some": "a-b c-d", "c-d EnableKey some": "c-d a-b", "Encrypt": ""} {
		chosen, err := set.Choose(strings.Fields(names)...)
		var ids []string
		for _, c := range chosen {
			ids = append(ids, c.ID)
		}
		if got := strings.Join(ids, " "); got != want || (err != nil) != (want == "") {
			t.Errorf("choosing %q = %q, %v; want %q, with an error only if that is empty", names, got, err, want)
		}
	}
}

func TestParseKnownValidatesEntries(t *testing.T) {
	set, err := read("source measured 2026\nclaim a-b A sentence\nDescribeKey KeyId=$mac")
	if err != nil {
		t.Fatal(err)
	}
	const list = "a-b otherwise nobody minds\n"
	if k, err := set.ParseKnown("# a comment\n\n" + list); err != nil || !strings.HasSuffix(k.String(), "\n"+list) {
		t.Errorf("ParseKnown = %v, %v; want a list that ends with %q", k, err, list)
	}
	for text, want := range map[string]string{
		"a-c otherwise":                "did you mean",
		"a-b":                          "expected a claim ID",
		"a-b wrong":                    "invalid verdict",
		"a-b as-aws":                   "invalid verdict",
		"a-b otherwise\na-b otherwise": "line 2: duplicate entry for claim a-b",
	} {
		if _, err := set.ParseKnown(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %s", text, err, want)
		}
	}
}

// FuzzRead checks that the claim parser never panics or accepts an incomplete claim.
func FuzzRead(f *testing.F) {
	f.Add("source measured 2026\nclaim a-b A sentence\nkey k\nin $away DescribeKey KeyId=$k\nuntil KeyMetadata.KeyState = Enabled\nsave $x = A.0.#")
	f.Add("text a b\nkey x\nimport $x material m\nrefused NotFoundException: $xOff.arn")
	f.Fuzz(func(t *testing.T, text string) {
		set, err := read(text)
		if err != nil {
			return
		}
		for _, c := range set.Claims {
			if c.ID == "" || c.Title == "" || c.Source.Rank == "" {
				t.Errorf("accepted %+v", c)
			}
		}
	})
}
