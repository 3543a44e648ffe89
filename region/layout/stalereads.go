package layout

// StaleReads configures injected stale reads. It is replaced at every start of the cluster.
type StaleReads struct {
	Allow        bool   `json:"allow,omitempty"`        // permit them although the cluster is persistent
	WindowMillis int64  `json:"windowMillis,omitempty"` // initial eventual consistency window; 0 means off
	Seed         uint64 `json:"seed,omitempty"`         // seeds the lag of each request within the window
}

// AllowsStaleReads reports whether the gateway may ask nodes to serve requests from an
// earlier state.
func (c *Cluster) AllowsStaleReads() bool { return c.Ephemeral || c.StaleReads.Allow }
