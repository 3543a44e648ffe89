package explore

import (
	"strings"
	"testing"
)

// fault parses an ID that is known to be valid.
func fault(id string) Fault { return mustGet(ParseFault(id)) }

func TestFaultIDsAndTheirRules(t *testing.T) {
	for id, want := range map[string]string{
		"stale-read:Sign,region=us-east-1,after=CreateKey,error=NotFoundException,skip=2": "stale-read (NotFoundException) " +
			"on Sign after CreateKey in us-east-1, skip 2, count 1",
		"stale-read:Sign,repeat":                         "stale-read on Sign",
		"lost-response:CreateKey":                        "lost-response on CreateKey, count 1",
		"transient-error:Sign,error=ThrottlingException": "error (ThrottlingException) on Sign, count 1",
		"lasting-error:Sign":                             "error on Sign, count 1, all attempts",
		"outage:eu-west-1,skip=1":                        "outage on every operation in eu-west-1, skip 1",
		"outage:eu-west-1,mode=refuse":                   "outage (refuse) on every operation in eu-west-1",
		"hang:eu-west-1":                                 "outage (hang) on every operation in eu-west-1",
		"short-page:ListKeys":                            "short-page on ListKeys",
		"alias-moved:Decrypt,region=eu-west-1,skip=1":    "",
		"lag":           "",
		"primary-moved": "",
		"two-instances": "",
	} {
		f, err := ParseFault(id)
		if err != nil || f.String() != id {
			t.Errorf("%s became %s, %v", id, f, err)
		}
		if rule, ok := f.rule(); ok != (want != "") || (ok && rule.String() != want) {
			t.Errorf("%s: got the rule %q, %t; want %q", id, rule, ok, want)
		}
	}
}

func TestInvalidFaultIDs(t *testing.T) {
	for id, want := range map[string]string{
		"lose:Sign":                         "use one of stale-read, lost-response, ",
		"lag,skip=1":                        "lag takes no operation or options",
		"outage":                            "use outage:REGION",
		"stale-read":                        "use stale-read:OPERATION",
		"hang:us-east-1,mode=refuse":        "hang has no option",
		"outage:Ohio":                       `"Ohio" is not a Region name`,
		"outage:us-east-1,region=eu-west-1": "outage has no option",
		"alias-moved:Sign,after=CreateKey":  "alias-moved has no option",
		"alias-moved:Sign,error=X":          "alias-moved has no option",
		"lasting-error:Sign,repeat":         "lasting-error has no option",
		"alias-moved:Sign,skip=-1":          "skip must be a number that is not negative",
		"alias-moved:Sign,skip=one":         "skip must be a number that is not negative",
		"alias-moved:Nothing":               "unknown operation",
		"short-page:Sign":                   "Sign has no pages",
	} {
		if _, err := ParseFault(id); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", id, err, want)
		}
	}
}

func TestAdviceFitsTheFault(t *testing.T) {
	for _, c := range []struct{ id, page, fix string }{
		{"transient-error:Sign,error=ThrottlingException", "/throttling.html", "retries"},
		{"transient-error:Sign", "/CommonErrors.html", "retries"},
		{"stale-read:Sign,after=CreateGrant", "/using-grant-token.html", "GrantToken"},
		{"stale-read:Sign,after=ReplicateKey", "/API_ReplicateKey.html", "Poll DescribeKey"},
		{"stale-read:Sign,after=UpdateAlias", "/programming-eventual-consistency.html", "instead of the alias"},
		{"lost-response:CreateGrant", "/API_CreateGrant.html", "Name"},
	} {
		got := causeOf(fault(c.id))
		if !strings.HasSuffix(got.Documentation, c.page) {
			t.Errorf("%s: documentation = %s, want the page %s", c.id, got.Documentation, c.page)
		}
		if !strings.Contains(got.Fix, c.fix) {
			t.Errorf("%s: advice %q lacks %q", c.id, got.Fix, c.fix)
		}
	}
}
