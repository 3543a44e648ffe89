package chaos

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster"
)

// Draw is the former name of [GenerateSchedule].
//
// Deprecated: Use [GenerateSchedule].
func Draw(seed uint64, s Shape, length time.Duration) Schedule {
	return GenerateSchedule(seed, s, length)
}

// Own is the former name of [StartCluster].
//
// Deprecated: Use [StartCluster].
func Own(ctx context.Context, p ClusterOptions) (*cluster.Cluster, func() error, error) {
	return StartCluster(ctx, p)
}

// Place is the former name of [ClusterOptions].
//
// Deprecated: Use [ClusterOptions].
type Place = ClusterOptions
