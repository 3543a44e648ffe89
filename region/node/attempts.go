package node

import (
	"net/http"

	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// getAttempts lists the latest replication messages that this node sent as leader.
func (n *Node) getAttempts(w http.ResponseWriter, _ *http.Request) {
	from, list := n.config.Region.Name, []control.Attempt{}
	for _, a := range n.relay.Attempts() {
		list = append(list, control.Attempt{Attempt: a, From: from, Subject: natsbus.Subject(a.To, a.Kind, from)})
	}
	writeJSON(w, list)
}
