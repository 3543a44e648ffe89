package raftlog_test

import (
	"regexp"
	"testing"

	"github.com/meridian-kms/meridian/internal/mutanttest"
)

// TestMutants checks that the power-loss tests notice a node that forgets its vote.
func TestMutants(t *testing.T) {
	const set = "func (g *guard) Set(key, value []byte) error {\n"
	forget := [3]string{"guard.go", set, set + "if string(key) == \"LastVoteCand\" {\nreturn nil\n}\n"}
	mutanttest.Finds(t, "TestVoteSurvivesPowerLoss", [][3]string{forget}, regexp.MustCompile(`.*was granted.*`))
}
