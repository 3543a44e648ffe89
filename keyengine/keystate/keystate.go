// Package keystate names the states of a key, for code that reads them as text from a response or the admin API.
package keystate

import "github.com/meridian-kms/meridian/keyengine/kmsapi"

// The values of [kmsapi.KeyState].
const (
	Creating               = string(kmsapi.KeyStateCreating)
	Enabled                = string(kmsapi.KeyStateEnabled)
	Disabled               = string(kmsapi.KeyStateDisabled)
	PendingDeletion        = string(kmsapi.KeyStatePendingDeletion)
	PendingImport          = string(kmsapi.KeyStatePendingImport)
	PendingReplicaDeletion = string(kmsapi.KeyStatePendingReplicaDeletion)
	Unavailable            = string(kmsapi.KeyStateUnavailable)
	Updating               = string(kmsapi.KeyStateUpdating)
)
