package clustertest

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// membersFile stores a fake Region's Raft membership. The leader writes it in the Region's
// directory.
const membersFile = "members.json"

// members returns a fake Region's Raft membership. Until the leader changes it, every node in
// cluster.json that is not still joining is a voter.
func members(d layout.Dir, file *layout.Cluster, region string) (list []adminapi.Member) {
	b, err := os.ReadFile(filepath.Join(string(d), region, membersFile))
	if err == nil && json.Unmarshal(b, &list) == nil {
		return list
	}
	r, _ := file.Region(region)
	for _, n := range r.Nodes {
		if f, err := layout.ReadNode(d.Node(n.Name)); err == nil && f.Joining {
			continue
		}
		list = append(list, adminapi.Member{ID: n.ID, Addr: n.Internal, Voter: true})
	}
	return list
}

// membership fakes the admin API's membership endpoints. Like a real leader, it adds a node as a
// nonvoter first, promotes it only if it responds, and rejects removals that would lose quorum.
type membership struct {
	*node
	mu sync.Mutex
}

func (m *membership) handle(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/members", func(w http.ResponseWriter, _ *http.Request) { reply(w, m.members()) })
	mux.HandleFunc("POST /v1/members", m.add)
	mux.HandleFunc("DELETE /v1/members/{id}", m.remove)
}

// add adds a non-voter, or promotes one that responds to voter.
func (m *membership) add(w http.ResponseWriter, r *http.Request) {
	var next adminapi.Member
	if err := json.NewDecoder(r.Body).Decode(&next); err != nil {
		writeError(w, http.StatusBadRequest, err.Error())
		return
	}
	m.change(w, func(list []adminapi.Member) ([]adminapi.Member, string) {
		i := slices.IndexFunc(list, func(old adminapi.Member) bool { return old.Addr == next.Addr })
		switch {
		case i >= 0 && list[i].ID != next.ID:
			return nil, "the address is taken"
		case i < 0 && next.Voter:
			return nil, "no member yet"
		case i < 0:
			return append(list, next), ""
		case !m.memberResponds(next):
			return nil, "it has not caught up"
		}
		list[i].Voter = true
		return list, ""
	})
}

// remove removes a member if a majority of the others respond.
func (m *membership) remove(w http.ResponseWriter, r *http.Request) {
	m.change(w, func(list []adminapi.Member) ([]adminapi.Member, string) {
		list = slices.DeleteFunc(list, func(old adminapi.Member) bool { return old.ID == r.PathValue("id") })
		alive := 0
		for _, left := range list {
			if m.memberResponds(left) {
				alive++
			}
		}
		if alive <= len(list)/2 {
			return nil, "that is no majority"
		}
		return list, ""
	})
}

func (m *membership) members() []adminapi.Member {
	return members(m.root(), m.file, layout.RegionOf(m.self.Name))
}

// region returns the node's Region from the current cluster.json.
func (n *node) region() *layout.Region {
	file, err := layout.ReadCluster(n.root())
	if err != nil {
		file = n.file
	}
	r, _ := file.Region(layout.RegionOf(n.self.Name))
	return r
}

// change applies a membership change if this node is the leader, and writes an error response
// otherwise or if the change is rejected.
func (m *membership) change(w http.ResponseWriter, change func([]adminapi.Member) ([]adminapi.Member, string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.status().Role != adminapi.Leader {
		writeError(w, http.StatusServiceUnavailable, "not the leader")
		return
	}
	list, reason := change(m.members())
	if reason != "" {
		writeError(w, http.StatusConflict, reason)
		return
	}
	path := filepath.Join(string(m.root()), layout.RegionOf(m.self.Name), membersFile)
	if err := layout.WriteFile(path, list, 0o644); err != nil {
		writeError(w, http.StatusInternalServerError, err.Error())
	}
}

// memberResponds reports whether a Raft member is a known node that passes a health check.
func (m *membership) memberResponds(member adminapi.Member) bool {
	for _, n := range m.region().Nodes {
		if n.Internal == member.Addr {
			return m.responds(n)
		}
	}
	return false
}

// root returns the cluster's data directory.
func (n *node) root() layout.Dir { return layout.Dir(filepath.Join(string(n.dir), "..", "..")) }

// isActiveMember reports whether the node is in the Raft membership as a voter or a read replica,
// which it must be to become ready.
func (n *node) isActiveMember() bool {
	if n.isVoter(n.self) {
		return true
	}
	isSelf := func(m adminapi.Member) bool { return m.ID == n.self.ID }
	return n.self.ReadReplica && slices.ContainsFunc(members(n.root(), n.file, layout.RegionOf(n.self.Name)), isSelf)
}

// isVoter reports whether other is a Raft voter. Peers are matched by address only, because this
// node may have a stale ID for them.
func (n *node) isVoter(other *layout.Node) bool {
	return slices.ContainsFunc(members(n.root(), n.file, layout.RegionOf(n.self.Name)), func(m adminapi.Member) bool {
		return m.Voter && m.Addr == other.Internal && (other.Name != n.self.Name || m.ID == other.ID)
	})
}

// finishJoin clears the Joining flag in the node's file once the node is in the Raft membership.
func (n *node) finishJoin() {
	f, err := layout.ReadNode(n.dir)
	if err != nil || !f.Joining {
		return
	}
	member := func(m adminapi.Member) bool { return m.ID == n.self.ID }
	f.Joining = !slices.ContainsFunc(members(n.root(), n.file, layout.RegionOf(n.self.Name)), member)
	if !f.Joining {
		_ = layout.WriteNode(n.dir, f) // retried on the next readiness check
	}
}

func writeError(w http.ResponseWriter, status int, reason string) {
	w.WriteHeader(status)
	reply(w, map[string]string{"error": reason})
}
