package kmstest

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
)

// server is a cluster that runs in this process.
type server struct {
	cluster *inprocess.Cluster
	api     *controlapi.Client
}

// Regions sets the Regions to run. The first is the seed file's default Region. Requests for
// other Regions are rejected. Without this option, us-east-1, eu-west-1 and ap-southeast-2 start at
// once and any other AWS Region starts when it is first used.
func Regions(names ...string) Option { return func(o *options) { o.regions = names } }

// SeedFile creates the keys listed in a YAML file, with the given key IDs. The format is that of
// `meridian serve --seed-file`.
func SeedFile(path string) Option { return func(o *options) { o.seedFile = path } }

// startServer runs all Regions in this process and returns when they are ready.
func startServer(o *options, output io.Writer) (*server, error) {
	config, err := o.serverConfig()
	if err != nil {
		return nil, err
	}
	config.Output = output
	c, err := inprocess.Serve(context.Background(), config)
	if err != nil {
		return nil, err
	}
	api, err := controlapi.ForCluster(c.Client())
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &server{c, api}, nil
}

// testOutput drops log lines after the test has ended, when writing them could panic. A rate-limited
// logger reports its suppressed messages up to a minute late.
type testOutput struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}

func (o *testOutput) detach() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}
