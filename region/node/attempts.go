package node

import (
	"net/http"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// getAttempts lists the latest replication messages that this node sent as leader.
func (a *adminAPI) getAttempts(w http.ResponseWriter, _ *http.Request) {
	from, list := a.config.Region.Name, []adminapi.Attempt{}
	for _, a := range a.relay.Attempts() {
		list = append(list, adminapi.Attempt{Attempt: a, From: from, Subject: natsbus.Subject(a.To, a.Kind, from)})
	}
	writeJSON(w, list)
}
