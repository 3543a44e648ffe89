package integration_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const (
	keyID        = "11111111-2222-3333-4444-555555555555"
	identityFile = `accounts: [{id: "111122223333", users: [{name: alice,
  accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret-for-tests}]}]}]`
)

// enterWorkDir changes to a new directory with the files that the tests name, and returns its path.
func enterWorkDir(t *testing.T) string {
	t.Chdir(nodetest.TempDir(t))
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		DNSNames:              []string{"kms.example"},
		NotAfter:              time.Now().AddDate(1, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	for name, text := range map[string]string{
		"cert.pem":        string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		"key.pem":         string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
		"empty":           "",
		"garbage":         "[",
		"huge":            strings.Repeat("#", lagprofile.MaxBytes+1),
		"identity.yaml":   identityFile,
		"quotas.yaml":     "base: aws # mine",
		"keys.yaml":       "keys: [{keyId: " + keyID + "}]",
		"west-keys.yaml":  "keys: [{keyId: " + keyID + ", region: us-west-2}]",
		"rules.yaml":      "- {effect: throttle}",
		"west-rules.yaml": "- {effect: throttle}\n- {effect: outage, region: us-west-2}",
		"stale.yaml":      "- {effect: stale-read}",
		"lost.yaml":       "- {effect: lost-response}",
		"lag.yaml":        `links: [{from: us-east-1, to: "*", classes: {properties: 2s}}]`,
		"west-lag.yaml":   `links: [{from: us-east-1, to: us-west-2, classes: {properties: 2s}}]`,
	} {
		must(t, os.WriteFile(name, []byte(text), 0o600))
	}
	dir, err := os.Getwd()
	must(t, err)
	return dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// load parses and loads the flags of `meridian up`.
func load(flags *clusterflags.Flags, args string) error {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Register(f)
	f.IntVar(&flags.Nodes, "nodes", 0, "")
	if err := f.Parse(strings.Fields(args)); err != nil {
		return err
	}
	return flags.Load()
}

func wantUsageError(t *testing.T, args string, err error, want string) {
	t.Helper()
	if !errors.Is(err, operate.ErrUsage) || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got error %v, want a usage error with %q", args, err, want)
	}
}

func TestFlagsBecomeOptions(t *testing.T) {
	work := enterWorkDir(t)
	roots, err := os.ReadFile("cert.pem")
	must(t, err)
	type options = operate.Options
	listen := func(host string) operate.Access { return operate.Access{Listen: &host} }
	for args, want := range map[string]options{
		"":                                  {}, // keeps every stored setting
		"--port 5000":                       {Port: 5000},
		"--port 0":                          {AnyPort: true},
		"--listen ::1":                      {Access: listen("::1")},
		"--listen [::1]":                    {Access: listen("::1")},
		"--listen [::1]:0":                  {Access: listen("::1"), AnyPort: true},
		"--listen :5000":                    {Access: listen("0.0.0.0"), Port: 5000},
		"--listen localhost:80 --port 80":   {Access: listen("localhost"), Port: 80},
		"--regions us-east-1,eu-west-1":     {Regions: []string{"us-east-1", "eu-west-1"}},
		"--nodes 5 --consistency strong":    {Nodes: 5, Consistency: "strong"},
		"--election-timeout 2s":             {ElectionTimeout: 2 * time.Second},
		"--root-key passphrase":             {RootKey: "passphrase"},
		"--throttle aws":                    {Throttle: []byte("base: aws\n")},
		"--throttle off":                    {Throttle: []byte{}},
		"--throttle quotas.yaml":            {Throttle: []byte("base: aws # mine")},
		"--attestation-roots cert.pem":      {AttestationRoots: roots},
		"--public-credentials=false":        {Access: operate.Access{PublicCredentials: new(false)}},
		"--tls-certificate=":                {Access: operate.Access{Certificate: &layout.Certificate{}}},
		"--log-format json --log-level off": {Logging: operate.Logging{LogFormat: "json", LogLevel: "off"}},
		"--eventual-consistency":            {StaleReads: layout.StaleReads{Allow: true, WindowMillis: 2000}},
		"--eventual-consistency=5s --eventual-consistency-seed 7": {
			StaleReads: layout.StaleReads{Allow: true, WindowMillis: 5000, Seed: 7},
		},
		"--allow-stale-reads --eventual-consistency-seed 7": {StaleReads: layout.StaleReads{Allow: true, Seed: 7}},
		"--identity identity.yaml": {
			Identity: &operate.Identity{Path: "identity.yaml", Text: []byte(identityFile)},
		},
		"--authorization soft --explain --grant-delay 1s": {
			Decisions: operate.Decisions{Authorization: "soft", Explain: new(true), GrantDelay: "1s"},
		},
		"--keep-events 1d --event-archive a": {Retention: operate.Retention{KeepEvents: "1d", Archive: "a"}},
		"--backup-to b --backup-every 1h --backup-keep 2d --backup-keyring r": {
			Schedule: operate.Schedule{BackupTo: "b", BackupEvery: "1h", BackupKeep: "2d", BackupKeyring: "r"},
		},
		"--tls-certificate cert.pem --tls-key key.pem": {Access: operate.Access{Certificate: &layout.Certificate{
			File:  filepath.Join(work, "cert.pem"),
			Key:   filepath.Join(work, "key.pem"),
			Names: []string{"kms.example"},
		}}},
	} {
		var o clusterflags.Flags
		err := load(&o, args)
		o.CheckPlan = nil
		if err != nil || !reflect.DeepEqual(o.Options, want) {
			t.Errorf("%s: error %v\n got %+v\nwant %+v", args, err, o.Options, want)
		}
	}
}

// TestLoadWithoutCommandLine sets fields as the Go test library does.
func TestLoadWithoutCommandLine(t *testing.T) {
	o := clusterflags.Flags{Options: operate.Options{AnyPort: true}}
	if err := o.Load(); err != nil || !o.AnyPort {
		t.Errorf("error %v, AnyPort %t", err, o.AnyPort)
	}
}

func TestInvalidFlags(t *testing.T) {
	enterWorkDir(t)
	for args, want := range map[string]string{
		"--listen 4566":                   "must be HOST or HOST:PORT",
		"--listen [::1":                   "must be HOST or HOST:PORT",
		"--listen []":                     "must be HOST or HOST:PORT",
		"--listen localhost:http":         "must be HOST or HOST:PORT",
		"--listen localhost:80 --port 81": "different ports",
		"--regions=":                      "--regions must list at least one Region",
		"--nodes 0":                       "--nodes 0 is not between 1 and",
		"--consistency weak":              "weak",
		"--eventual-consistency=1h":       "out of range",
		"--eventual-consistency-seed 1":   "requires --eventual-consistency",
		"--tls-certificate cert.pem":      "must be used together",
		"--tls-key key.pem":               "must be used together",
		"--xks-endpoint-map xks.example":  "--xks-endpoint-map: invalid route",
		"--throttle empty":                "use --throttle off",
		"--throttle on":                   "must be aws, off or a readable file",
		"--lag aws-lik":                   "neither a built-in profile",
		"--lag huge":                      "larger than the limit",
		"--lag garbage":                   "lag profile garbage:",

		"--tls-certificate cert.pem --tls-key garbage": "--tls-certificate cert.pem:",
	} {
		wantUsageError(t, args, load(new(clusterflags.Flags), args), want)
	}
	for _, flag := range []string{"--attestation-roots", "--identity", "--rules", "--seed-file", "--throttle"} {
		for _, file := range []string{"missing", "garbage"} {
			err := load(new(clusterflags.Flags), flag+" "+file)
			wantUsageError(t, flag+" "+file, err, flag)
			wantUsageError(t, flag+" "+file, err, file)
		}
	}
}

func TestSeededKeysGetARegion(t *testing.T) {
	enterWorkDir(t)
	for _, c := range []struct {
		file, seedRegion string
		onDemand         bool
		want             string
	}{
		{file: "keys.yaml", want: "us-east-1"},
		{file: "keys.yaml", seedRegion: "eu-west-1", want: "eu-west-1"},
		{file: "keys.yaml", seedRegion: "sa-east-1", want: "us-east-1"},
		{file: "west-keys.yaml", seedRegion: "eu-west-1", onDemand: true, want: "us-west-2"},
	} {
		o := clusterflags.Flags{SeedRegion: c.seedRegion, OnDemand: c.onDemand}
		must(t, load(&o, "--seed-file "+c.file))
		o.Regions = []string{"us-east-1", "eu-west-1"}
		_, err := operate.Prepare(t.TempDir(), o.Options, process.Program{Network: memnet.New().Host()}, t.Logf)
		must(t, err)
		if got := o.Seeds.Keys[0].Region; got != c.want {
			t.Errorf("%+v: the key is in %s", c, got)
		}
	}
	if keys, err := clusterflags.ReadSeeds(""); keys != nil || err != nil {
		t.Errorf("without a seed file: %v, %v", keys, err)
	}
}

func TestWarnings(t *testing.T) {
	nodes := func(n int) []layout.Region { return []layout.Region{{Nodes: make([]layout.Node, n)}} }
	for _, c := range []struct {
		args string
		file layout.Cluster
		want string // empty for no warning
	}{
		{"", layout.Cluster{Ephemeral: true}, ""},
		{"--consistency eventual", layout.Cluster{Regions: nodes(1)}, "--consistency eventual has no effect"},
		{"--consistency eventual", layout.Cluster{Regions: nodes(3)}, ""},
		{"--consistency strong", layout.Cluster{Regions: nodes(1)}, ""},
		{"--event-archive a", layout.Cluster{}, "until --keep-events"},
		{"--event-archive a", layout.Cluster{History: &layout.History{Archive: "a"}}, "until --keep-events"},
		{"--event-archive a", layout.Cluster{History: &layout.History{Millis: 1}}, ""},
		{"--event-archive a", layout.Cluster{History: &layout.History{Bytes: 1}}, ""},
	} {
		var o clusterflags.Flags
		must(t, load(&o, c.args))
		got := o.Warnings(&c.file)
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%q with %+v: got %q, want %q", c.args, c.file, got, c.want)
		}
	}
}
