package live

import (
	"context"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// Authorize has the named Region authorize a request without running it.
func (be *Backend) Authorize(
	ctx context.Context, region string, q adminapi.Question,
) (adminapi.ExplainResponse, error) {
	return be.c.Client().Explain(ctx, region, q)
}
