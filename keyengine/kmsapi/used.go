package kmsapi

// Used is an operation's report of what it acted on, for the audit log. It holds no secrets. Its JSON
// form carries it from the node that served a forwarded request to the node that received it.
type Used struct {
	// Key is the KMS key. For ReEncrypt, it is the destination key and Source is the source key.
	Key    UsedKey `json:"key,omitzero"`
	Source UsedKey `json:"source,omitzero"`
	// Store is the custom key store that holds the key, or that the request manages.
	Store *UsedStore `json:"store,omitempty"`
	// GrantID is the grant that RetireGrant was asked to retire.
	GrantID string `json:"grantId,omitempty"`
	// Recipient describes the request's attestation document, once that has been verified.
	Recipient *UsedRecipient `json:"recipient,omitempty"`
	// Denial is the authorization check that the request failed, if any.
	Denial *Denial `json:"denial,omitempty"`
}

// UsedKey identifies a KMS key and the key material that served a request.
type UsedKey struct {
	ARN        string   `json:"arn"`
	MaterialID [32]byte `json:"materialId,omitzero"` // zero if no material of a rotatable key was used
}

// UsedStore describes a custom key store, and a key in it if the request concerns one.
type UsedStore struct {
	ID         string `json:"id"`
	Name       string `json:"name,omitempty"`
	Cluster    string `json:"cluster,omitempty"`    // empty for an external key store
	BackingKey string `json:"backingKey,omitempty"` // ID in the HSM or the external key manager
}

// UsedRecipient holds the measurements of an attestation document.
type UsedRecipient struct {
	ModuleID string            `json:"moduleId"`
	NitroTPM bool              `json:"nitroTpm,omitempty"`
	PCRs     map[uint64][]byte `json:"pcrs"`
}
