package view

import "testing"

func TestMarkDivergence(t *testing.T) {
	nodes := []NodeVerification{
		{Name: "r-1/1", Seq: 7, Stored: "a", Chain: "x"},
		{Name: "r-1/2", Seq: 7, Stored: "a", Chain: "x"},
		{Name: "r-1/3", Seq: 6, Stored: "b", Chain: "y"}, // lagging, which is not divergence
		{Name: "r-1/4", Seq: 7, Stored: "b", Chain: "x"},
		{Name: "r-1/5", Seq: 7, Stored: "a", Chain: "y"},
		{Name: "r-2/1", Seq: 7, Stored: "c", Chain: "z"},
	}
	markDivergence(nodes)
	for i, bad := range []bool{false, false, false, true, true, false} {
		if got := len(nodes[i].Problems) > 0; got != bad {
			t.Errorf("node %s has the problems %v, want marked as diverged: %t", nodes[i].Name, nodes[i].Problems, bad)
		}
	}
}
