package adminapi

import (
	"context"
	"net/http"
)

// A SeedCheck asks a Region which of a seed file's keys it has completely.
type SeedCheck struct {
	// Unfinished is a text that the policy of a key contains until its seeding is finished.
	Unfinished string      `json:"unfinished"`
	Keys       []SeedNames `json:"keys"`
}

// SeedNames are the names that a seed file gives a key in one Region.
type SeedNames struct {
	Account string   `json:"account"`
	KeyID   string   `json:"keyId"`
	Aliases []string `json:"aliases,omitempty"`
}

// CheckSeeds reports for each of s's keys whether it exists, is finished and has the aliases. The result reflects
// every acknowledged write.
func (c *Client) CheckSeeds(ctx context.Context, s SeedCheck) (complete []bool, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/seed/check", s, &complete)
	return complete, err
}
