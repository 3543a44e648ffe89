package view

// ReplaceRootKey is the step that gives a remote node the cluster's root key provider.
const ReplaceRootKey = "stop the node on its machine, delete its data directory, and run `join` again, with any " +
	"passphrase or PIN. If it joined by invitation, first `remove` it, and get a new token from `invite`. " +
	"Do that for one node at a time, and only in a Region that has a quorum without it"

// oldSettingsAdvice names the remote nodes that a changed setting has not reached. Its steps are for their machines.
func (r *RegionStatus) oldSettingsAdvice() (list []Advice) {
	for _, n := range r.Nodes {
		if n.OldSettings {
			problem := "still has the cluster's old settings. It restarts by itself unless it would then be sealed. " +
				"In that case, restart and unseal it on " + n.Host
			list = append(list, Advice{About: n.Name, Problem: problem})
		}
		if n.OldRootKey {
			problem := "its root key on " + n.Host + " still has the old provider: " + ReplaceRootKey
			list = append(list, Advice{About: n.Name, Problem: problem})
		}
	}
	return list
}
