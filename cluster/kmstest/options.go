package kmstest

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/eventual"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/throttle"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Option configures [Start].
type Option func(*options)

type options struct {
	regions         []string
	seedFile        string
	identityFile    string
	flags           []string
	account         string
	private, shared bool
}

// IdentityFile defines users, roles and access keys, like `meridian serve --identity`. The
// credentials of [KMS.Config] keep working only if the file has "developmentKeys: true".
func IdentityFile(path string) Option { return func(o *options) { o.identityFile = path } }

// Flags passes flags of `meridian serve`, as in Flags("--lag", "aws-like", "--explain"). These apply
// to an in-process server: --authorization, --consistency, --eventual-consistency,
// --eventual-consistency-seed, --explain, --fixed-clock, --fixed-ids, --grant-delay, --lag,
// --log-level and --throttle. Any other flag fails the test.
func Flags(args ...string) Option { return func(o *options) { o.flags = append(o.flags, args...) } }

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
	case o.account != "" && !arn.ValidAccount(o.account):
		return fmt.Errorf("the account must be 12 digits, not %q", o.account)
	}
	return nil
}

// serverConfig holds the parsed identity file and flags.
type serverConfig struct {
	cluster.Options
	lag      *lagprofile.Profile // nil for no lag
	logLevel slog.Level
}

func (o *options) serverConfig() (c serverConfig, err error) {
	c.Options = cluster.Options{Regions: o.regions, Nodes: 1, Fleeting: true, Decisions: cluster.Decisions{Explain: new(false)}}
	var clock, ids string
	f := flag.NewFlagSet("", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&c.Authorization, "authorization", "", "")
	f.StringVar(&c.Consistency, "consistency", "", "")
	f.BoolFunc("eventual-consistency", "", c.parseWindow)
	f.Uint64Var(&c.StaleReads.Seed, "eventual-consistency-seed", 0, "")
	f.BoolVar(c.Explain, "explain", false, "")
	f.StringVar(&clock, "fixed-clock", "", "")
	f.StringVar(&ids, "fixed-ids", "", "")
	f.StringVar(&c.GrantDelay, "grant-delay", "", "")
	f.Func("lag", "", c.readLag)
	f.TextVar(&c.logLevel, "log-level", slog.LevelWarn, "")
	f.Func("throttle", "", c.readThrottle)
	if err = f.Parse(o.flags); err == nil && f.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if err != nil {
		var names []string
		f.VisitAll(func(f *flag.Flag) { names = append(names, "--"+f.Name) })
		return c, fmt.Errorf("kmstest.Flags: %w; the supported flags are %s", err, strings.Join(names, ", "))
	}
	if _, err := region.ParseConsistency(c.Consistency); err != nil {
		return c, err
	}
	if c.Fixed, err = cluster.ParseFixed(clock, ids); err != nil || o.identityFile == "" {
		return c, err
	}
	text, err := textfile.ReadFile(os.Open, o.identityFile, identity.MaxBytes)
	if err != nil {
		return c, err
	}
	if _, err := identity.Parse(text); err != nil {
		return c, fmt.Errorf("%s: %w", o.identityFile, err)
	}
	c.Identity = &cluster.Identity{Path: o.identityFile, Text: text}
	return c, nil
}

// parseWindow parses the optional value of --eventual-consistency, which is "true" if omitted.
func (c *serverConfig) parseWindow(text string) (err error) {
	window := eventual.DefaultWindow
	if text != "true" {
		if window, err = time.ParseDuration(text); err != nil {
			return err
		}
	}
	c.StaleReads.WindowMillis = window.Milliseconds()
	return eventual.Settings{Window: window}.Validate()
}

func (c *serverConfig) readLag(name string) error {
	text, err := lagprofile.PresetText(name)
	if !slices.Contains(lagprofile.Presets(), name) {
		text, err = textfile.ReadFile(os.Open, name, lagprofile.MaxBytes)
	}
	if err != nil {
		return fmt.Errorf("use %s or a file: %w", strings.Join(lagprofile.Presets(), ", "), err)
	}
	p, err := lagprofile.Parse(text)
	c.lag = &p
	return err
}

func (c *serverConfig) readThrottle(name string) (err error) {
	if name == "aws" || name == "off" {
		c.Throttle = []byte("base: " + name + "\n")
		return nil
	}
	if c.Throttle, err = textfile.ReadFile(os.Open, name, throttle.MaxBytes); err != nil {
		return fmt.Errorf("use aws, off or a file: %w", err)
	}
	_, err = throttle.Parse(c.Throttle, "")
	return err
}
