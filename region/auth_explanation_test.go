package region

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestExplainHeaderDropsNearMissesBeforeConditions(t *testing.T) {
	long := []string{strings.Repeat("x", maxExplanation/4)}
	call := &kmsapi.Call{Decisions: &decisionLog{list: []Explanation{
		{Reason: "root"},
		{Reason: "explicit-deny", Tested: slices.Repeat(long, 5), NearMisses: []NearMiss{{Failed: long}}},
	}}}
	setExplainHeader(call)
	var got []Explanation
	if err := json.Unmarshal([]byte(call.ResponseHeader(headerExplain)), &got); err != nil {
		t.Fatal(err)
	}
	if len(got) != 2 || len(got[1].NearMisses) != 0 || len(got[1].Tested) != 3 {
		t.Errorf("got %v, want two decisions, the second with three conditions and no near miss", got)
	}
}
