package kmstest

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/apptest/attach"
	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// defaultAccount is the account of the access key "test".
const defaultAccount = "000000000000"

// KMS is one test's handle to a multi-Region key service. It is safe for concurrent use.
type KMS struct {
	URL string // endpoint for all Regions: http://127.0.0.1:PORT

	t           testing.TB
	api         *controlapi.Client
	account     string
	private     bool   // the server runs only for this test and its subtests
	allAccounts bool   // rules and calls are not restricted to account
	after       uint64 // sequence number of the last call before the test began

	mu       sync.Mutex
	faults   []fault // in the order in which they were set
	verdicts string  // of the last consistency check, as JSON
}

// Start returns a key service that is ready for requests. By default it runs all Regions in the
// current process, with temporary storage and a free port of 127.0.0.1, until the test ends. See the
// package documentation for sharing a server and attaching to a running one.
func Start(t testing.TB, opts ...Option) *KMS {
	t.Helper()
	var o options
	for _, set := range opts {
		set(&o)
	}
	OK(t, o.validate())
	api, err := attachedServer(t, &o) // nil unless MERIDIAN_ENDPOINT names a server that suits the options
	OK(t, err)
	private := api == nil && !o.shared // the test gets a server of its own
	switch {
	case o.nodes != nil:
		api = startCluster(t, &o)
	case private:
		output := &testOutput{w: t.Output()}
		t.Cleanup(output.detach)
		s, err := startServer(&o, output)
		OK(t, err)
		t.Cleanup(func() { OK(t, s.cluster.Close()) })
		api = s.api
	case api == nil:
		api, err = sharedServer(&o)
		OK(t, err)
	}
	// The files define the test's accounts, so it has the same ones on a search's server as on its own.
	allAccounts := private || (!o.shared && (o.seedFile != "" || o.identityFile != ""))
	k := &KMS{
		allAccounts: allAccounts,
		URL:         api.URL,
		api:         api,
		account:     cmp.Or(o.account, defaultAccount),
		private:     private,
	}
	// On a server that other tests use too, an account of its own isolates this test's keys. The
	// exceptions are a test that chose an account, and one that needs the existing keys of a seed file.
	if !allAccounts && o.account == "" && o.seedFile == "" {
		k.account = newAccount(t)
	}
	return k.For(t) // binds the handle to t, so that the faults it injects end with the test
}

// For returns a handle to the same server and account for a subtest. Faults injected through the
// handle end with that subtest, and its Calls method lists only requests from now on.
func (k *KMS) For(t testing.TB) *KMS {
	t.Helper()
	log, err := k.api.Calls(t.Context(), rules.Filter{After: math.MaxUint64})
	OK(t, err)
	hideCredentials(t, k.URL)
	sub := &KMS{
		URL:         k.URL,
		t:           t,
		api:         k.api,
		account:     k.account,
		private:     k.private,
		allAccounts: k.allAccounts,
		after:       log.Last,
	}
	t.Cleanup(func() {
		t.Helper()
		if err := sub.undo(func(fault) bool { return true }); err != nil {
			t.Errorf("%v", err)
		}
	})
	return sub
}

// attachedServer returns a client for the server at MERIDIAN_ENDPOINT. It returns nil if the variable is not
// set or if the options need a server of their own, because a running one cannot be reconfigured.
func attachedServer(t testing.TB, o *options) (*controlapi.Client, error) {
	ctx := t.Context()
	url := strings.TrimSuffix(os.Getenv("MERIDIAN_ENDPOINT"), "/")
	own := url == "" || o.private || o.nodes != nil || len(o.flags) > 0
	suits := !own && o.seedFile == "" && o.identityFile == ""
	if attach.Brokered() { // explore and chaos know the files of their server, and must hear of any other
		var err error
		suits, err = attach.CanAttach(ctx, attach.Request{
			Test:         t.Name(),
			Regions:      o.regions,
			SeedFile:     absolute(o.seedFile),
			IdentityFile: absolute(o.identityFile),
			StartsOwn:    own,
		})
		if err != nil {
			return nil, err
		}
	}
	if !suits {
		return nil, nil
	}

	overview, err := gateway.FetchOverviewAt(ctx, url)
	if err == nil && len(overview.Regions) == 0 {
		err = errors.New("it is not a Meridian server")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot attach to MERIDIAN_ENDPOINT %s: %w", url, err)
	}
	for _, name := range o.regions {
		if !slices.ContainsFunc(overview.Regions, func(r gateway.RegionOverview) bool { return r.Region == name }) {
			return nil, nil
		}
	}
	noIdleConns := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return &controlapi.Client{URL: url, AccessCode: os.Getenv("MERIDIAN_ACCESS_CODE"), HTTP: noIdleConns}, nil
}

// absolute returns the absolute form of a path, which may be empty.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

// shared holds the servers that were started with the [Shared] option, keyed by configuration.
var shared = struct {
	sync.Mutex
	servers map[string]*server
}{servers: map[string]*server{}}

func sharedServer(o *options) (*controlapi.Client, error) {
	shared.Lock()
	defer shared.Unlock()
	key := fmt.Sprintf("%q %q %q %q", o.regions, o.seedFile, o.identityFile, o.flags)
	if shared.servers[key] == nil {
		s, err := startServer(o, os.Stderr)
		if err != nil {
			return nil, err
		}
		shared.servers[key] = s
	}
	return shared.servers[key].api, nil
}

// CloseShared stops the servers that the option [Shared] started and removes their temporary files.
// Call it from TestMain, after the tests have run.
func CloseShared() (err error) {
	shared.Lock()
	defer shared.Unlock()
	for _, s := range shared.servers {
		err = errors.Join(err, s.cluster.Close())
	}
	clear(shared.servers)
	return err
}

// accountUses counts the accounts created for each test name, so that a test that runs or calls
// Start twice gets two accounts even with MERIDIAN_ACCOUNT_SEED.
var accountUses = struct {
	sync.Mutex
	byTest map[string]int
}{byTest: map[string]int{}}

// newAccount returns a random account ID or, if MERIDIAN_ACCOUNT_SEED is set, one derived from that
// seed and the test's package directory and name.
func newAccount(t testing.TB) string {
	accountUses.Lock()
	defer accountUses.Unlock()
	accountUses.byTest[t.Name()]++
	dir, _ := os.Getwd() // distinguishes tests with the same name in different packages
	seed := cmp.Or(os.Getenv("MERIDIAN_ACCOUNT_SEED"), rand.Text())
	digest := sha256.Sum256(fmt.Appendln(nil, seed, dir, t.Name(), accountUses.byTest[t.Name()]))
	return fmt.Sprintf("%012d", binary.BigEndian.Uint64(digest[:])%1e12)
}

// Account returns the ID of the test's account.
func (k *KMS) Account() string { return k.account }

// Config returns an AWS SDK configuration for KMS and STS clients in a Region. The credentials are
// those of the root user of the test's account.
func (k *KMS) Config(region string) aws.Config {
	keys := credentials.NewStaticCredentialsProvider(k.accessKey(), view.DevSecretKey, "")
	return aws.Config{Region: region, BaseEndpoint: &k.URL, Credentials: keys}
}

func (k *KMS) accessKey() string {
	if k.account == defaultAccount {
		return view.DevAccessKey
	}
	return k.account
}

// Client returns an AWS SDK client for a Region, configured with [KMS.Config] and then optFns.
func (k *KMS) Client(region string, optFns ...func(*kms.Options)) *kms.Client {
	return kms.NewFromConfig(k.Config(region), optFns...)
}

// In returns a client for a Region that also has test helpers.
func (k *KMS) In(region string) User { return User{k.Client(region), k.t} }
