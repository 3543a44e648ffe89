//go:build !linux

package bench

import "time"

// cpuTime returns 0, because CPU time is measured only on Linux.
func cpuTime([]int) time.Duration { return 0 }

// memory returns 0, because memory use is measured only on Linux.
func memory([]int) int64 { return 0 }

// ProcessesAt returns nil, because finding processes by port is supported only on Linux.
func ProcessesAt(string) []int { return nil }
