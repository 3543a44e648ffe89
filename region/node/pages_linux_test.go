package node

import (
	"slices"
	"strings"
	"testing"
)

// Mappings with modified pages must not be dropped, since the executable cannot restore them.
func TestCleanMappings(t *testing.T) {
	const smaps = `00400000-01bf9000 r-xp 00000000 fe:00 1168   /bin/meridian
Rss:               23204 kB
Anonymous:             0 kB
01bf9000-0362e000 r--p 017f9000 fe:00 1168   /bin/meridian
Anonymous:             4 kB
0362e000-036f7000 rw-p 0322e000 fe:00 1168   /bin/meridian
Anonymous:           796 kB
7f0000000000-7f0000001000 r--p 00000000 fe:00 99   /data/bin/meridian.db
Anonymous:             0 kB
7f0000002000-7f0000003000 rw-p 00000000 00:00 0
Anonymous:             0 kB
7ffff0000000-7ffff0001000 r--p 00000000 fe:00 1168   /bin/meridian
Anonymous:             0 kB
`
	want := [][2]uintptr{{0x400000, 0x1bf9000}, {0x7ffff0000000, 0x7ffff0001000}}
	if got := cleanMappings(strings.NewReader(smaps), "/bin/meridian"); !slices.Equal(got, want) {
		t.Errorf("%x, want %x", got, want)
	}
	dropCodePages() // must not crash the test process
}
