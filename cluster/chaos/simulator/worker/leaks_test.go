package main

import "testing"

func TestOnlyRaftFuturesLeaked(t *testing.T) {
	const (
		outside = "goroutine 1 [running]:\nmain.work()\n\n"
		header  = "goroutine 7 [select (durable), synctest bubble 1]:\n"
		future  = header + "github.com/hashicorp/raft.(*deferError).Error(...)\n\n"
		closing = header + "sync.(*WaitGroup).Wait(0x1)\nraftlog.(*gate).close.func1()\n\n"
		other   = header + "region.(*Region).maintainRing()\n\n"
	)
	for stacks, want := range map[string]bool{
		outside:                    false, // the panic has another cause
		outside + future + closing: true,
		outside + future + other:   false,
	} {
		if got := onlyRaftFuturesLeaked(stacks); got != want {
			t.Errorf("got %t for\n%s", got, stacks)
		}
	}
}
