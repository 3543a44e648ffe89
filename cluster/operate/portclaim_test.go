package operate

import "testing"

func TestPortClaimsExcludeEachOther(t *testing.T) {
	// Neither cluster starts, so all of their TCP ports can be bound.
	first := new(Cluster)
	defer first.claim.release()
	if err := first.planOnFreePorts(Options{AnyPort: true}); err != nil {
		t.Fatal(err)
	}

	for name, offset := range map[string]int{"KMS": 0, "internal": 1000, "NATS": 2000} {
		file, err := plan(Options{Port: first.File.Port + offset})
		if err != nil {
			t.Fatal(err)
		}
		second := &Cluster{File: file}
		claimed := second.claimPorts()
		if claimed {
			t.Errorf("a second cluster claimed the first one's %s ports, want a conflict", name)
		}
		if held := len(second.claim.blocks); held != 0 {
			t.Errorf("after a conflict on the %s ports, the second cluster holds %d blocks, want 0", name, held)
		}
	}
}
