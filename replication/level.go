package replication

import "github.com/meridian-kms/meridian/keyengine"

// Feature gates: the feature level that both Regions of a link need for each feature.
const (
	levelCallerIdentity = keyengine.Level2  // a precheck has the caller's full identity
	levelBatches        = keyengine.Level12 // an envelope can hold several messages
	levelLogHeads       = keyengine.Level12 // Regions exchange signed log heads
)
