package nodetest

import (
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// Folder is the former name of [TempDir].
//
// Deprecated: Use [TempDir].
func Folder(t testing.TB) string {
	return TempDir(t)
}

// Host is the former name of [PrepareBubble].
//
// Deprecated: Use [PrepareBubble].
func Host(t testing.TB) {
	PrepareBubble(t)
}

// ErrShut is the former name of [ErrCannotDecrypt].
//
// Deprecated: Use [ErrCannotDecrypt].
var ErrShut = ErrCannotDecrypt

// Take is the former name of [Thief.ScanFiles].
//
// Deprecated: Use [Thief.ScanFiles].
func (t *Thief) Take(path string) error {
	return t.ScanFiles(path)
}

// TakeRing is the former name of [Thief.AddRing].
//
// Deprecated: Use [Thief.AddRing].
func (t *Thief) TakeRing(d layout.NodeDir) error {
	return t.AddRing(d)
}

// Beside is the former name of [Machines.OnSameNetwork].
//
// Deprecated: Use [Machines.OnSameNetwork].
func (s *Machines) Beside(dir layout.Dir, addr string) *Machines {
	return s.OnSameNetwork(dir, addr)
}

// Narrow is the former name of [Machines.LimitBandwidth].
//
// Deprecated: Use [Machines.LimitBandwidth].
func (s *Machines) Narrow(name string, bytesPerSecond int64) {
	s.LimitBandwidth(name, bytesPerSecond)
}

// Leveled is the former name of [Cluster.AwaitFeatureLevel].
//
// Deprecated: Use [Cluster.AwaitFeatureLevel].
func (c *Cluster) Leveled() {
	c.AwaitFeatureLevel()
}

// Settled is the former name of [Cluster.AwaitReplication].
//
// Deprecated: Use [Cluster.AwaitReplication].
func (c *Cluster) Settled(name string) {
	c.AwaitReplication(name)
}
