package adminapi

import (
	"context"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine"
)

// HaltedKeys returns the keys that an alarm has halted in the node's Region.
func (c *Client) HaltedKeys(ctx context.Context) (keys []keyengine.HaltedKey, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/halted", nil, &keys)
	return keys, err
}

// RecoveryWait returns what the recovery of the node's Region waits for, or nil.
func (c *Client) RecoveryWait(ctx context.Context) (wait *keyengine.RecoveryWait, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/recovery-wait", nil, &wait)
	return wait, err
}

// RingDamage returns why the node cannot open its key ring's files, or "" if it can.
func (c *Client) RingDamage(ctx context.Context) (damage string, err error) {
	err = c.call(ctx, http.MethodGet, "/v1/ring/damage", nil, &damage)
	return damage, err
}

// RingRepair is the result of [Client.RepairRing]. It is zero if the files were intact.
type RingRepair struct {
	Repaired bool   `json:"repaired,omitempty"`
	Error    string `json:"error,omitempty"` // why the files still cannot be opened
}

// RepairRing makes the node rewrite its key ring's files from memory if they are damaged.
func (c *Client) RepairRing(ctx context.Context) (repair RingRepair, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/ring/repair", nil, &repair)
	return repair, err
}
