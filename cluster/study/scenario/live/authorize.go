package live

import (
	"context"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// Authorize has the named Region authorize a request without running it.
func (w *Backend) Authorize(
	ctx context.Context, region string, q adminapi.AuthQuery,
) (adminapi.ExplainResponse, error) {
	return w.c.Client().Explain(ctx, region, q)
}
