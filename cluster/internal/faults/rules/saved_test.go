package rules

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func addRules(t *testing.T, s *Set, list ...Rule) {
	t.Helper()
	for _, r := range list {
		if _, err := s.Add(r); err != nil {
			t.Fatal(err)
		}
	}
}

func TestResumeContinuesWhereTheSetWasSaved(t *testing.T) {
	var saved Saved
	crashed := &Set{Save: func(s Saved) { saved = s }}
	addRules(t, crashed,
		Rule{Effect: Error, Operation: "Sign", Count: 1}, Rule{Effect: Error, Operation: "Verify", Skip: 1, For: "1h"})
	crashed.Decide(&Request{Operation: "Sign"})
	crashed.Decide(&Request{Operation: "Verify"})
	defer crashed.Clear()

	resumed := new(Set)
	defer resumed.Clear()
	if err := resumed.Resume(nil, saved, nil); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(crashed.List(), resumed.List()); diff != "" {
		t.Errorf("rules (-crashed +resumed):\n%s", diff)
	}
	if resumed.Decide(&Request{Operation: "Sign"}).Fault != nil {
		t.Error("a used-up rule hit again")
	}
	if resumed.Decide(&Request{Operation: "Verify"}).Fault == nil {
		t.Error("a rule skipped again")
	}
	if next, _ := resumed.Add(Rule{Effect: Error}); next.ID != "r3" {
		t.Errorf("the next rule is %s, want r3", next.ID)
	}
}

func TestOnlyTheOutageOfAWholeRegionHitsSTS(t *testing.T) {
	for rule, want := range map[Rule]bool{
		{Effect: Outage, Region: "us-east-1"}:     true,
		{Effect: Outage, Mode: ModeHang}:          true,
		{Effect: Outage, Region: "eu-west-1"}:     false,
		{Effect: Outage, Skip: 1}:                 false,
		{Effect: Outage, Count: 1}:                false,
		{Effect: Outage, Account: "111122223333"}: false,
		{Effect: Error}:                           false,
	} {
		s := new(Set)
		addRules(t, s, rule)
		if hit := s.DecideSTS(&Request{Operation: STS, Region: "us-east-1"}) != nil; hit != want {
			t.Errorf("%s: hit = %t, want %t", rule, hit, want)
		}
	}
}

func TestKeyNeedsAnOperationThatTakesOne(t *testing.T) {
	for operation, valid := range map[string]bool{
		"": true, "Decrypt,ReEncrypt,DeleteAlias,RetireGrant": true, "CreateKey": false, "Encrypt,GenerateRandom": false,
	} {
		r := Rule{Effect: Error, Operation: operation, Key: "alias/a"}
		if err := r.Validate(); (err == nil) != valid {
			t.Errorf("%q: Validate = %v", operation, err)
		}
	}
}
