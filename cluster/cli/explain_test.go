package cli

import (
	"errors"
	"testing"

	"github.com/meridian-kms/meridian/cluster"
)

func TestExplainRejectsMalformedContext(t *testing.T) {
	for _, pair := range []string{"app", "=orders"} {
		_, err := new(app).explainQuery(t.Context(), &explainFlags{context: []string{pair}})
		if !errors.Is(err, cluster.ErrUsage) {
			t.Errorf("--context %s: got %v, want a usage error", pair, err)
		}
	}
}
