package integration_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

type notes []string

func (n *notes) add(format string, args ...any) { *n = append(*n, fmt.Sprintf(format, args...)) }

// up does to the directory "data" what `meridian up` does before it starts the nodes. It returns the
// notes of Apply.
func up(t *testing.T, args string) (*operate.Cluster, notes, error) {
	t.Helper()
	var o clusterflags.Flags
	must(t, load(&o, "--regions us-east-1 --nodes 1 "+args))
	c, err := operate.Prepare("data", o.Options, process.Program{Network: memnet.New().Host()}, t.Logf)
	if err != nil {
		return nil, nil, err
	}
	var printed notes
	c.Note = printed.add
	err = o.Apply(t.Context(), c)
	return c, printed, err
}

func mustUp(t *testing.T, args string) (*operate.Cluster, notes) {
	t.Helper()
	c, printed, err := up(t, args)
	must(t, err)
	return c, printed
}

// storedFiles returns the contents of each file in the directory "data", which may be missing.
func storedFiles(t *testing.T) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir("data", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		files[path] = string(text)
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		must(t, err)
	}
	return files
}

// wantRejected checks that up rejects args, and stores neither them nor the valid flags beside them.
func wantRejected(t *testing.T, args, want string) {
	t.Helper()
	before := storedFiles(t)
	_, _, err := up(t, "--backup-to backups --backup-keyring rings --xks-endpoint-map xks.example=127.0.0.1:9 "+args)
	wantUsageError(t, args, err, want)
	if !maps.Equal(before, storedFiles(t)) {
		t.Fatalf("%s changed the data directory", args)
	}
}

func TestRejectedFlagsChangeNothing(t *testing.T) {
	enterWorkDir(t)
	for range 2 { // for a new cluster, and then for an existing one
		for args, want := range map[string]string{
			"--listen 0.0.0.0":           "define access keys with --identity",
			"--record empty":             "a recording needs a new file",
			"--record missing/run":       "the directory of the recording",
			"--record empty/run":         "not a directory",
			"--rules stale.yaml":         "--allow-stale-reads",
			"--rules west-rules.yaml":    `rule 2: unknown Region "us-west-2"`,
			"--seed-file west-keys.yaml": "--seed-file west-keys.yaml",
			"--lag west-lag.yaml":        `names the Region "us-west-2"`,
		} {
			wantRejected(t, args, want)
		}
		mustUp(t, "")
	}
	mustUp(t, "--record first")
	mustUp(t, "--record second") // replaces the first, because the cluster is not running
}

func TestFlagsAreCheckedTogether(t *testing.T) {
	enterWorkDir(t)
	// These need the certificate authority and the data directory, which a new cluster has yet to get.
	mustUp(t, "--rules lost.yaml --record data/run")
	mustUp(t, "--rules stale.yaml --allow-stale-reads")
	mustUp(t, "--listen 0.0.0.0 --public-credentials")
	wantRejected(t, "--public-credentials=false", "would reject every client")
	mustUp(t, "--public-credentials=false --identity identity.yaml")
	mustUp(t, "") // the identity file is stored
	mustUp(t, "--regions us-west-2 --lag west-lag.yaml")
}

func TestRulesAtStart(t *testing.T) {
	enterWorkDir(t)
	c, _ := mustUp(t, "--rules rules.yaml")
	wantRules := func(when, want string) {
		t.Helper()
		if got, _ := os.ReadFile(c.Dir.StartRules()); string(got) != want {
			t.Errorf("%s, the gateway's rules are %q, want %q", when, got, want)
		}
	}
	gateway := process.Gateway(c.Dir)
	must(t, gateway.Share())
	mustUp(t, "--rules rules.yaml")
	mustUp(t, "")
	wantRejected(t, "--rules lost.yaml", "running with different rules")
	wantRules("while it runs", "- {effect: throttle}")

	must(t, gateway.Release())
	mustUp(t, "--rules lost.yaml")
	wantRules("after a start with other rules", "- {effect: lost-response}")
	mustUp(t, "")
	wantRules("after a start without rules", "")
}

func TestRecordReplacesOnlyAStoppedClustersRecording(t *testing.T) {
	enterWorkDir(t)
	mustUp(t, "--record first.jsonl")
	c, printed := mustUp(t, "--record second.jsonl")
	if !strings.Contains(fmt.Sprint(printed), "first.jsonl does not continue") {
		t.Errorf("got the notes %q, want one about the replaced recording", printed)
	}

	must(t, c.ClaimSupervision()) // as while the supervisor restarts the gateway
	wantUsageError(t, "a third recording", recorder.Check(c.Client(), "third.jsonl"), "already being recorded")
	must(t, process.Supervisor(c.Dir).Release())
}

func TestPersistentSettings(t *testing.T) {
	enterWorkDir(t)
	c, printed := mustUp(t, "--xks-endpoint-map xks.example=127.0.0.1:9")
	route, _ := os.ReadFile(filepath.Join(c.Dir.XKSRoutes(), "xks.example.json"))
	if !strings.Contains(string(route), "127.0.0.1:9") || len(printed) > 0 {
		t.Errorf("the stored route is %q, with the notes %q", route, printed)
	}
	if _, printed := mustUp(t, "--lag aws-like"); !strings.Contains(fmt.Sprint(printed), "lag profile aws-like:") {
		t.Errorf("a built-in profile has the notes %q", printed)
	}
	mustUp(t, "--lag lag.yaml")
	must(t, c.PauseSync(t.Context(), "us-east-1", true))
	want := notes{
		"lag profile without a name: messages between Regions are delayed by up to 2s",
		"replication is paused for us-east-1; resume it with `meridian sync resume`",
	}
	if _, printed := mustUp(t, ""); !slices.Equal(printed, want) {
		t.Errorf("a restart has the notes %q, want %q", printed, want)
	}
}

func TestFinish(t *testing.T) {
	work := enterWorkDir(t)
	synctest.Test(t, func(t *testing.T) {
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", "us-east-1")
		finish := func(flags clusterflags.Flags, args, dropInAccount string, want ...string) {
			t.Helper()
			var printed notes
			file := *server.Client().Layout
			file.DropInAccount = dropInAccount
			c := &operate.Cluster{Dir: server.Dir, File: &file, Program: server.Program, Note: printed.add}
			must(t, load(&flags, args))
			must(t, flags.CheckPlan(c))
			must(t, flags.Apply(t.Context(), c))
			must(t, flags.Finish(t.Context(), c))
			if !slices.Equal(printed, want) {
				t.Errorf("%s: got the notes %q, want %q", args, printed, want)
			}
		}
		wantKey := func(account, id string) {
			t.Helper()
			request := &kmsapi.DescribeKeyRequest{KeyId: &id}
			must(t, server.Client().Call(t.Context(), "us-east-1", account, "DescribeKey", request, nil))
		}
		finish(clusterflags.Flags{}, "", "")
		finish(clusterflags.Flags{}, "--seed-file keys.yaml", "", "seed: created 1 key, 0 already existed")
		wantKey(seed.DefaultAccount, keyID)

		// A drop-in server moves only the keys of the default account.
		const otherID = "22222222-2222-3333-4444-555555555555"
		text := "keys: [{keyId: " + keyID + "}, {keyId: " + otherID + `, accountId: "444455556666"}]`
		must(t, os.WriteFile("two.yaml", []byte(text), 0o600))
		keys, err := clusterflags.ReadSeeds("two.yaml")
		must(t, err)
		keys.Notes = []string{"a note"}
		finish(clusterflags.Flags{Seeds: keys}, "", "111122223333", "seed: a note", "seed: created 2 keys, 0 already existed")
		wantKey("111122223333", keyID)
		wantKey("444455556666", otherID)

		finish(clusterflags.Flags{}, "--record run.jsonl", "",
			"recording into "+filepath.Join(work, "run.jsonl")+"; stop with `meridian record stop`")
	})
}

func TestRejectedSeedFileAddsNoRegion(t *testing.T) {
	enterWorkDir(t)
	mustUp(t, "")
	before := storedFiles(t)
	upWith := func(settings string) error {
		text := "keys: [{keyId: mrk-0123456789abcdef0123456789abcdef, " + settings + "}]"
		must(t, os.WriteFile("new.yaml", []byte(text), 0o600))
		_, _, err := up(t, "--regions us-west-2 --seed-file new.yaml")
		return err
	}
	const grant = `grants: [{granteePrincipal: "arn:aws:iam::000000000000:role/app", operations: [Decrypt]}]`
	for _, settings := range []string{
		`policy: "{}"`,
		`replicas: [{region: us-west-2, policy: "{}"}]`,
		`tags: {"aws:reserved": x}`,
		`aliases: [alias/aws/s3]`,
		`origin: EXTERNAL, rotationPeriodInDays: 90`,
		`keySpec: HMAC_256, keyUsage: GENERATE_VERIFY_MAC, rotationPeriodInDays: 90`,
		`keySpec: HMAC_256, keyUsage: GENERATE_VERIFY_MAC, ` + grant,
	} {
		err := upWith(settings)
		if err == nil || !strings.Contains(err.Error(), "line 1") || !maps.Equal(before, storedFiles(t)) {
			t.Fatalf("%s changed the data directory, or names no line: %v", settings, err)
		}
	}
	must(t, upWith("aliases: [alias/a], rotationPeriodInDays: 90, replicas: [{region: us-west-2, "+grant+"}]"))
}
