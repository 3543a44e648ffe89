package keyengine_test

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // a world is small and makes much garbage
	m.Run()
}
