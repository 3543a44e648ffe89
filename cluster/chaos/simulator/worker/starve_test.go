package main

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// The names come from real functions, so this test fails if a package moves and starve.go keeps its old path.
func TestOnlyServerCodeStalls(t *testing.T) {
	nameOf := func(f any) string { return runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name() }
	for _, f := range []any{raft.NewRaft, node.Start, region.New, network.HTTP} {
		if !isServerCode(nameOf(f)) {
			t.Errorf("%s never stalls, but it is part of the server", nameOf(f))
		}
	}

	var exempt []string
	for _, f := range []any{operate.Open, nodetest.NewMachines, memnet.New, rsatest.Key, isServerCode, fmt.Sprint} {
		exempt = append(exempt, nameOf(f))
		if isServerCode(nameOf(f)) {
			t.Errorf("%s may stall, but it is not part of the server", nameOf(f))
		}
	}
	for _, path := range simulatedCode {
		if !slices.ContainsFunc(exempt, func(name string) bool { return strings.Contains(name, path) }) {
			t.Errorf("%q matches none of this test's functions: correct the path, or add one", path)
		}
	}
}
