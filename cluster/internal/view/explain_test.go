package view_test

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestReasonsOfInvalidPolicy(t *testing.T) {
	for message, want := range map[string]string{
		"malformed": "the policy would be rejected: malformed\nproblem: line 3\n",
		"":          "problem: line 3\n",
	} {
		e := region.Explanation{Reason: region.InvalidPolicy, Message: message, Problems: []string{"line 3"}}
		if got := view.Reasons(adminapi.ExplainResponse{Explanation: e}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
