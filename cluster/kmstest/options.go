package kmstest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// Option configures [Start].
type Option func(*options)

type options struct {
	regions         []string
	seedFile        string
	identityFile    string
	flags           []string
	account         string
	nodes           *int // nil without the option Nodes
	private, shared bool
}

// IdentityFile defines users, roles and access keys, like `meridian serve --identity`. The
// credentials of [KMS.Config] keep working only if the file has "developmentKeys: true".
func IdentityFile(path string) Option { return func(o *options) { o.identityFile = path } }

// Flags passes flags of `meridian serve`, as in Flags("--lag", "aws-like", "--explain"). Those that
// concern the process, such as --data, --detach, --drop-in and --forward-to, fail the test.
func Flags(args ...string) Option { return func(o *options) { o.flags = append(o.flags, args...) } }

// Nodes starts a private cluster as `meridian up` does, with n nodes per Region, each in its own process. It
// requires [Init]. No Region starts on demand, [Flags] takes those of `up`, and [KMS.Reset] is unavailable.
func Nodes(n int) Option { return func(o *options) { o.nodes = &n } }

// Private starts a server for this test even if MERIDIAN_ENDPOINT is set.
func Private() Option { return func(o *options) { o.private = true } }

// Shared uses one server for all tests of the process that have the same options, and gives each
// test its own account. The server runs until [CloseShared].
func Shared() Option { return func(o *options) { o.shared = true } }

// Account sets the test's account, as 12 digits. The default is 000000000000 on a private server or
// with a seed file, and otherwise a new account.
func Account(id string) Option { return func(o *options) { o.account = id } }

func (o *options) validate() error {
	switch {
	case o.private && o.shared:
		return errors.New("the options Private and Shared cannot be used together")
	case o.nodes != nil && o.shared:
		return errors.New("the options Nodes and Shared cannot be used together")
	case o.account != "" && !arn.ValidAccount(o.account):
		return fmt.Errorf("the account must be 12 digits, not %q", o.account)
	}
	return nil
}

// args returns the flags for the options Flags, SeedFile and IdentityFile.
func (o *options) args() []string {
	args := slices.Clone(o.flags)
	if o.seedFile != "" {
		args = append(args, "--seed-file", o.seedFile)
	}
	if o.identityFile != "" {
		args = append(args, "--identity", o.identityFile)
	}
	return args
}

// serverConfig returns the configuration of the server that the options describe.
func (o *options) serverConfig() (*inprocess.ServeConfig, error) {
	c := new(inprocess.ServeConfig)
	if err := c.Parse(o.args()); err != nil {
		return nil, fmt.Errorf("kmstest.Flags: %w", err)
	}
	if len(o.regions) > 0 {
		c.Regions = o.regions
	}
	c.StaleReads.Allow = true                // a test may turn on eventual consistency later, so a seed needs no window
	c.LogLevel = strings.ToLower(c.LogLevel) // as slog spells its levels
	return c, nil
}
