package adminapi

import (
	"context"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// SettingsQuery asks for the settings of one key, to compare them with a seed file.
type SettingsQuery struct {
	Account   string   `json:"account"`
	KeyID     string   `json:"keyId"`
	Materials [][]byte `json:"materials,omitempty"` // to look for, in the import format of the key spec
}

// KeySettings is what a seed file can set for a key in one Region.
type KeySettings struct {
	Known        bool                    `json:"known"`              // the Region has the key, or has deleted it
	Metadata     *kmsapi.KeyMetadata     `json:"metadata,omitempty"` // nil unless it has the key
	Policy       string                  `json:"policy,omitempty"`
	Tags         map[string]string       `json:"tags,omitempty"`
	Aliases      []string                `json:"aliases,omitempty"`
	Grants       []kmsapi.GrantListEntry `json:"grants,omitempty"`
	RotationDays int32                   `json:"rotationDays,omitempty"` // 0 without automatic rotation
	HasMaterials bool                    `json:"hasMaterials,omitempty"` // the key has all those of the query
}

// KeySettings reads a key's current settings, whatever its policy allows.
func (c *Client) KeySettings(ctx context.Context, q SettingsQuery) (s KeySettings, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/key-settings", q, &s)
	return s, err
}
