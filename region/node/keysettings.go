package node

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// postKeySettings serves a [adminapi.SettingsQuery].
func (a *adminAPI) postKeySettings(w http.ResponseWriter, r *http.Request) {
	var q adminapi.SettingsQuery
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the query for a key's settings: %w", err))
		return
	}
	defer func() {
		for _, material := range q.Materials {
			clear(material)
		}
	}()
	if err := a.region.CatchUp(r.Context()); err != nil {
		writeError(w, http.StatusServiceUnavailable, fmt.Errorf("no majority confirms the leader: %w", err))
		return
	}
	settings, err := a.keySettings(q)
	if err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	writeJSON(w, settings)
}

func (a *adminAPI) keySettings(q adminapi.SettingsQuery) (s adminapi.KeySettings, err error) {
	state := a.store.View()
	defer state.Close()
	view, facts := keyengine.NewView(state, a.config.place()), a.region.OperatorFacts(q.Account)
	ref := keyengine.Ref{Account: q.Account, KeyID: q.KeyID}
	key, known := view.Inspect(ref)
	if !known || !isVisible(key.Local) {
		return adminapi.KeySettings{Known: known}, nil
	}

	described, err := view.DescribeKey(facts, &kmsapi.DescribeKeyRequest{KeyId: &q.KeyID})
	if err != nil {
		return s, err
	}
	s = adminapi.KeySettings{
		Known:        true,
		Metadata:     described.KeyMetadata,
		Policy:       key.Key.Policy,
		Tags:         map[string]string{},
		Aliases:      key.Aliases,
		HasMaterials: true,
	}
	for _, tag := range key.Key.Tags {
		s.Tags[tag.Key] = tag.Value
	}
	if rotation := key.Local.Record.Rotation; rotation.Enabled {
		s.RotationDays = int32(rotation.PeriodDays)
	}

	grants, err := listGrants(view, facts, &q.KeyID, keyengine.MaxGrantsPerKey)
	if err != nil {
		return s, err
	}
	s.Grants = grants.Grants
	for _, material := range q.Materials {
		has, err := a.region.HasMaterial(ref, material)
		if err != nil {
			return s, err
		}
		s.HasMaterials = s.HasMaterials && has
	}
	return s, nil
}
