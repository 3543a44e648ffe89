package control

import (
	"context"
	"io"

	"github.com/meridian-kms/meridian/replication"
)

// SetDials is the former name of [Client.SetReplicationSettings].
//
// Deprecated: Use [Client.SetReplicationSettings].
func (c *Client) SetDials(ctx context.Context, d replication.Settings) (uint64, error) {
	return c.SetReplicationSettings(ctx, d)
}

// Remains is the former name of [Client.RecoveryBackup].
//
// Deprecated: Use [Client.RecoveryBackup].
func (c *Client) Remains(ctx context.Context) (io.ReadCloser, error) {
	return c.RecoveryBackup(ctx)
}

// Refusal is the former name of [ResponseError].
//
// Deprecated: Use [ResponseError].
type Refusal = ResponseError

// Answer is the former name of [CallResponse].
//
// Deprecated: Use [CallResponse].
type Answer = CallResponse

// Reasons is the former name of [ExplainResponse].
//
// Deprecated: Use [ExplainResponse].
type Reasons = ExplainResponse

// OwedMessage is the former name of [PendingMessage].
//
// Deprecated: Use [PendingMessage].
type OwedMessage = PendingMessage

// Certificated is the former name of [HandoffRecord].
//
// Deprecated: Use [HandoffRecord].
type Certificated = HandoffRecord
