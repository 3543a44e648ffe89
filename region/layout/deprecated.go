package layout

// Take is the former name of [Dir.Install].
//
// Deprecated: Use [Dir.Install].
func (d Dir) Take(f Files) error {
	return d.Install(f)
}

// Here is the former name of [Cluster.LocalNodes].
//
// Deprecated: Use [Cluster.LocalNodes].
func (c *Cluster) Here() []string {
	return c.LocalNodes()
}

// Here is the former name of [Region.LocalNodes].
//
// Deprecated: Use [Region.LocalNodes].
func (r *Region) Here() []string {
	return r.LocalNodes()
}
