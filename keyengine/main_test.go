package keyengine_test

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // the tests have a small live heap and allocate heavily
	m.Run()
}
