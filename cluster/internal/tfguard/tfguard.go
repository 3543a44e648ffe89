// Package tfguard keeps Terraform from forgetting the keys of a real state, which a Meridian server lacks.
//
// Terraform takes NotFoundException to mean that a key was deleted, and removes it from the state. Any other error ends
// its refresh before it writes the state, wherever that is stored. So Terraform gets NotFoundException only for a key
// that the cluster has or had, or whose ID has Meridian's checksum, like that of an earlier in-memory server. IDs under
// --fixed-ids have no checksum, so such a cluster cannot tell, and rejects nothing.
//
// Under `meridian explore` and `meridian chaos`, any earlier state is the user's, even one with Meridian's keys. While
// a cluster has their [Guard], the Region must therefore have or have had the key, or a replica be on its way.
//
// The gateway may be another process, and may restart. A Guard is therefore a lock on a file in the cluster's
// directory, which also ends if its process is killed. The gateway lists the rejected keys in that file.
package tfguard

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	// ErrorCode replaces NotFoundException. It is Meridian's own, so the provider neither retries nor ignores it.
	ErrorCode = "ForeignTerraformState"
	// providerAgent is part of the AWS provider's User-Agent, whichever program runs the provider.
	providerAgent = "terraform-provider-aws/"
	lookupTimeout = 5 * time.Second
)

// ErrUsersState means that the program uses a state that it has not created.
var ErrUsersState = errors.New("the command uses a Terraform state that was there before")

// A Guard makes a cluster's gateway reject Terraform's requests for all keys that the cluster has never had.
type Guard struct{ file *os.File }

func lockPath(dir layout.Dir) string { return filepath.Join(string(dir), "terraform.lock") }

// Start guards the cluster in dir. The caller must call Stop.
func Start(dir layout.Dir) (*Guard, error) {
	f, err := os.OpenFile(lockPath(dir), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH) // blocks only during a call of isGuarded
		if err == nil {
			return &Guard{f}, nil
		}
		if !errors.Is(err, syscall.EINTR) {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
	}
}

// Stop ends the guard, which may be nil. It returns ErrUsersState if the gateway has rejected a request, which voids
// the result of the run.
func (g *Guard) Stop() error {
	if g == nil {
		return nil
	}
	defer g.file.Close()
	defer syscall.Flock(int(g.file.Fd()), syscall.LOCK_UN) // a child that is being forked shares the descriptor
	rejected := bufio.NewScanner(g.file)
	if !rejected.Scan() {
		return nil
	}
	return fmt.Errorf("%w: Terraform asked for %s, which this server has never had. It got an error, or it would "+
		"have forgotten the key. Let the command use the new workspace in TF_WORKSPACE, without -state, "+
		"or add the key of a data source to --seed-file",
		ErrUsersState, rejected.Text())
}

// probeMu serializes isGuarded, because each call would take another for a Guard.
var probeMu sync.Mutex

// openGuard opens the file of the cluster's Guard for appending. It returns nil if the cluster has no Guard.
func openGuard(dir layout.Dir) *os.File {
	f, err := os.OpenFile(lockPath(dir), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil { // no Guard has created it
		return nil
	}
	if !isGuarded(f) {
		f.Close()
		return nil
	}
	return f
}

func isGuarded(f *os.File) bool {
	probeMu.Lock()
	defer probeMu.Unlock()
	defer syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
}

// Replacement returns the error that the gateway must send instead of an error response with the given body, or nil.
// It needs only the Dir and the Network of c.
func Replacement(ctx context.Context, c client.Client, req *rules.Request, agent string, body []byte) *kmsapi.Error {
	if !strings.Contains(agent, providerAgent) {
		return nil
	}
	apiErr := kmsapi.ParseError(http.StatusBadRequest, body)
	if apiErr == nil || apiErr.Code != kmsapi.NotFoundException {
		return nil
	}
	key, err := client.ParseKey(string(req.Fields.KeyID))
	if err != nil { // an alias, which is no evidence of another server
		return nil
	}
	key.Account = cmp.Or(key.Account, req.Account)

	guard := openGuard(c.Dir)
	if guard != nil {
		defer guard.Close()
	}
	foreign, err := isForeign(ctx, c, req.Region, key, guard != nil)
	if err != nil { // the provider retries this
		return kmsapi.Errorf(kmsapi.KMSInternalException, "Cannot tell whether key %s has existed: %v.", key.ID, err)
	}
	if !foreign {
		return nil
	}

	workspace := "run `terraform workspace new NAME`"
	if guard != nil {
		fmt.Fprintf(guard, "key %s in %s\n", key.ID, req.Region) // the state is safe even if this fails
		workspace = "let the command use the one in TF_WORKSPACE"
	}
	return kmsapi.Errorf(ErrorCode, "This Meridian server has never had key %s in %s. It may be a real key, so "+
		"Terraform gets this error and keeps it in its state. Use another workspace for Meridian: %s. "+
		"For a data source, add the key to --seed-file.", key.ID, req.Region, workspace)
}

// isForeign reports whether Terraform must not forget a key that region has not found.
func isForeign(ctx context.Context, c client.Client, region string, key client.KeyName, guarded bool) (bool, error) {
	file, err := layout.ReadCluster(c.Dir) // Regions may have started on demand
	if err != nil {
		return false, err
	}
	c.Layout = file
	mayBeGenerated := arn.HasChecksum(key.ID) || c.Layout.Fixed.IDs != ""
	if mayBeGenerated && !guarded {
		return false, nil
	}

	regions := []string{region}
	if arn.IsMultiRegion(key.ID) {
		regions = c.Layout.Names()
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	states, silent, err := c.KeyStates(ctx, regions, key, adminapi.KeyQuery{})
	if err != nil {
		return false, err
	}

	inRegion := func(m adminapi.ListedMember) bool { return m.Region == region }
	for _, s := range states {
		if !s.Known {
			continue
		}
		hasMember := s.Region == region || slices.ContainsFunc(s.Shared.Members, inRegion)
		if hasMember || !guarded { // a restart keeps a seeded primary, but not a replica that Terraform has added
			return false, nil
		}
	}
	if len(silent) > 0 {
		return false, fmt.Errorf("no response from %s", strings.Join(silent, ", "))
	}
	return true, nil
}
