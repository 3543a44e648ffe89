package frontdoor

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/client"
)

// Ask is the former name of [FetchOverview].
//
// Deprecated: Use [FetchOverview].
func Ask(ctx context.Context, c *client.Client) (Overview, error) {
	return FetchOverview(ctx, c)
}

// AskAt is the former name of [FetchOverviewAt].
//
// Deprecated: Use [FetchOverviewAt].
func AskAt(ctx context.Context, url string) (Overview, error) {
	return FetchOverviewAt(ctx, url)
}

// OrderRecording is the former name of [RequestRecording].
//
// Deprecated: Use [RequestRecording].
func OrderRecording(c *client.Client, file string, maxBytes int64) error {
	return RequestRecording(c, file, maxBytes)
}
