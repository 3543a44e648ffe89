package node

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
)

// ReloadColocated makes the running local nodes of the cluster in dir reload cluster.json, and waits
// for them.
//
// Deprecated: Use [control.Client.ReloadLayout].
func ReloadColocated(dir layout.Dir) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	file, err := layout.ReadCluster(dir)
	if err != nil {
		return err
	}
	var failures []error
	for _, name := range file.LocalNodes() {
		n, err := control.Connect(nil, dir, name)
		if err == nil {
			err = n.ReloadLayout(ctx)
		}
		if !errors.Is(err, syscall.ECONNREFUSED) { // a stopped node reads the file when it starts
			failures = append(failures, err)
		}
	}
	return errors.Join(failures...)
}
