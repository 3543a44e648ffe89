package embedded

import (
	"log/slog"
	"testing"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestCommandsReachTheNodes opens the cluster by its data directory, as a CLI command does.
func TestCommandsReachTheNodes(t *testing.T) {
	const region = "us-east-1"
	c, err := Start(t.Context(), Config{
		Cluster: cluster.Options{Regions: []string{region}}, Seeds: new(seed.File), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	command, err := client.Open(string(c.Dir), t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	if command.Network == nil {
		t.Fatal("the data directory has no socket that leads to the nodes")
	}
	if err := command.Call(t.Context(), region, "000000000000", "ListKeys", &kmsapi.ListKeysRequest{}, nil); err != nil {
		t.Error(err)
	}
}
