package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
)

// replicationSettings returns the live settings for cross-Region replication: the configured delays
// and pauses.
func (a *adminAPI) replicationSettings() *replication.LiveSettings {
	if a.config.Replication == nil { // not configured: use the defaults
		return new(replication.LiveSettings)
	}
	return a.config.Replication
}

func (a *adminAPI) getSettings(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, a.replicationSettings().Current())
}

// putSettings replaces the replication settings. It responds once they are active on this node.
func (a *adminAPI) putSettings(w http.ResponseWriter, r *http.Request) {
	var d replication.Settings
	if err := json.NewDecoder(r.Body).Decode(&d); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode replication settings: %w", err))
		return
	}
	if err := a.replicationSettings().Set(d); err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	writeJSON(w, a.replicationSettings().Current())
}

// putLagExemption exempts a key from the lag profile while it is seeded, or ends all exemptions.
func (a *adminAPI) putLagExemption(w http.ResponseWriter, r *http.Request) {
	var e adminapi.LagExemption
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode lag exemption: %w", err))
		return
	}
	if e.KeyID == "" {
		a.replicationSettings().EndExemptions()
		return
	}
	key := keyengine.Ref{Account: e.Account, KeyID: e.KeyID}
	a.replicationSettings().Exempt(key, time.Duration(e.Millis)*time.Millisecond)
}

// loadSettings reads the replication settings from dials.json, so that they apply from the node's
// first message to another Region.
func loadSettings(dir layout.Dir) (*replication.LiveSettings, error) {
	settings, err := replication.LoadSettings(dir.ReplicationFile())
	if err != nil {
		return nil, err
	}
	live := new(replication.LiveSettings)
	return live, live.Set(settings)
}
