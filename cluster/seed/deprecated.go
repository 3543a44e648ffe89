package seed

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/client"
)

// Place is the former name of [File.AssignRegions].
//
// Deprecated: Use [File.AssignRegions].
func (f *File) Place(regions []string) error {
	return f.AssignRegions(regions)
}

// Plant is the former name of [File.Apply].
//
// Deprecated: Use [File.Apply].
func (f *File) Plant(ctx context.Context, c *client.Client) (Summary, error) {
	return f.Apply(ctx, c)
}

// Planted is the former name of [Summary].
//
// Deprecated: Use [Summary].
type Planted = Summary

// Taken is the former name of [Export].
//
// Deprecated: Use [Export].
type Taken = Export

// MaxBytes is the size limit that seed files had in earlier releases.
//
// Deprecated: Use [MaxFileBytes].
const MaxBytes = 4 << 20
