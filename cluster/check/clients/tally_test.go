package clients

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestTallyNamesCommonestOperations(t *testing.T) {
	for want, tally := range map[string]Tally{
		"":                   {"A": 1},
		"2 violations (2 A)": {"A": 2},
		"11 violations (4 F, 3 B, 1 A, 1 C, 2 more)": {"A": 1, "B": 3, "C": 1, "D": 1, "E": 1, "F": 4},
	} {
		if got := tally.String(); got != want {
			t.Errorf("%#v is %q, want %q", tally, got, want)
		}
	}
}

// sequential returns a history in which the entries follow the creation of key k, one at a time.
func sequential(entries ...history.Entry) *history.History {
	creation := history.Entry{Operation: "CreateKey", Response: history.Response{Key: "k", State: "Enabled"}}
	h := &history.History{Header: history.Header{Detail: 3}, Entries: append([]history.Entry{creation}, entries...)}
	for i := range h.Entries {
		e := &h.Entries[i]
		e.Client = "c"
		e.Region = "us-east-1"
		e.Start = int64(10 * (i + 1))
		e.End = e.Start + 1
		if e.Outcome == "" {
			e.Outcome = history.OK
		}
	}
	return h
}

func TestViolationsAreCountedByOperation(t *testing.T) {
	key := history.Request{Key: "k"}
	use := func(operation string) history.Entry {
		return history.Entry{Operation: operation, Request: key, Response: history.Response{Key: "k"}}
	}
	disable := history.Entry{Operation: "DisableKey", Request: key}
	h := sequential(disable, use("Encrypt"), disable, use("GenerateDataKey"), disable, use("Encrypt"))
	got := Linearizable(h, Options{}).Violations
	if diff := cmp.Diff(Tally{"Encrypt": 2, "GenerateDataKey": 1}, got); diff != "" {
		t.Errorf("the counts differ (-want +got):\n%s", diff)
	}
}

// The first attempt of a write can arrive after its retry was rejected, so the retry's error code shows nothing.
func TestWriteWithUnknownOutcomeIgnoresItsCode(t *testing.T) {
	alias, target := history.Request{Alias: "alias/a"}, history.Request{Alias: "alias/a", Target: "k"}
	late := func(operation, code string, params history.Request) history.Entry {
		return history.Entry{Operation: operation, Request: params, Outcome: history.Unknown, Code: code}
	}
	create := history.Entry{Operation: "CreateAlias", Request: target}
	remove := history.Entry{Operation: "DeleteAlias", Request: alias}
	found := history.Entry{Operation: "DescribeKey", Request: alias, Response: history.Response{Key: "k", State: "Enabled"}}
	missing := history.Entry{Operation: "DescribeKey", Request: alias, Outcome: history.Rejected, Code: kmsapi.NotFoundException}
	for name, h := range map[string]*history.History{
		"DeleteAlias": sequential(late("DeleteAlias", kmsapi.NotFoundException, alias), create, missing),
		"CreateAlias": sequential(create, late("CreateAlias", kmsapi.AlreadyExistsException, target), remove, found),
	} {
		if v := Linearizable(h, Options{}); !v.OK() {
			t.Errorf("a late %s: %v", name, v)
		}
	}
}
