package bubbletest

// Sound is the former name of [Cluster.Verify].
//
// Deprecated: Use [Cluster.Verify].
func (c *Cluster) Sound() {
	c.Verify()
}
