package chaos

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// damagedNode is the first of its Region, so that blaming those that differ from the first would be wrong.
const damagedRegion, damagedNode = "us-east-1", "us-east-1/1"

// stopWithKey returns a cluster whose damagedNode has stopped after it applied the creation of a key.
func stopWithKey(t *testing.T) (c *bubbletest.Cluster, key string) {
	c = bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{damagedRegion}, Nodes: 3}})
	key = c.KMS(damagedRegion).Make(false)
	c.At(damagedNode).Keys()
	kmstest.OK(t, c.Stop(t.Context(), damagedNode))
	return c, key
}

// applyOffline applies an entry to the state of damagedNode.
func applyOffline(t *testing.T, c *bubbletest.Cluster, entry eventlog.Entry) {
	applyWith(t, c, soundDomain, entry)
}

var soundDomain = region.Domain{Place: keyengine.Place{Partition: "aws", Region: damagedRegion}}

// applyWith is like applyOffline, with a state machine that may have a defect.
func applyWith(t *testing.T, c *bubbletest.Cluster, domain statedb.Domain, entry eventlog.Entry) {
	store, err := statedb.Open(statedb.Config{
		Dir:       c.Dir.Node(damagedNode).State(),
		ClusterID: c.File.ID,
		Region:    damagedRegion,
		Domain:    domain,
		Fatal:     func(err error) { panic(err) },
	})
	kmstest.OK(t, err)
	kmstest.OK(t, store.Apply([]eventlog.Entry{entry})[0].Err)
	kmstest.OK(t, store.Close())
}

// lastEntry returns the leader's last Raft entry, which must have a log record, without its key material.
func lastEntry(t *testing.T, c *bubbletest.Cluster) eventlog.Entry {
	for _, name := range []string{"us-east-1/2", "us-east-1/3"} {
		c.At(name).Keys() // waits until the node has applied the entry
	}
	leader := c.Leader(damagedRegion)
	status, err := c.Client().NodeStatus(t.Context(), leader)
	kmstest.OK(t, err)
	node, err := adminapi.Connect(c.Program.Network, c.Dir, leader)
	kmstest.OK(t, err)
	entry := eventlog.Entry{Index: status.LastIndex, Term: status.Term}
	for stored, err := range node.Records(t.Context(), status.Seq) {
		kmstest.OK(t, err)
		record, err := codec.DecodeRecord(stored.Record)
		kmstest.OK(t, err)
		record.Hash = nil // which would stop a node that has diverged
		entry.Data = codec.EncodeEntry(record, nil)
	}
	return entry
}

// expectLogs runs the checker "logs". Its violation must concern key and have each of texts.
// Without texts, it must pass.
func expectLogs(t *testing.T, c *bubbletest.Cluster, key string, texts ...string) {
	t.Helper()
	r := &run{Options: Options{Note: t.Logf, Disposable: true}, c: c.Cluster.Cluster}
	v := r.verifyLogs(t.Context())
	if len(texts) == 0 {
		if !v.OK() {
			t.Errorf("got %v, want a pass", v)
		}
		return
	}
	if !strings.HasPrefix(v.Violation, damagedNode+": ") {
		t.Errorf("the violation %q does not begin with the damaged node", v.Violation)
	}
	want := &diagnosis.Subject{Keys: []string{key}, Nodes: []string{damagedNode}}
	if diff := cmp.Diff(want, v.Subject); diff != "" {
		t.Errorf("the subject differs (-want +got):\n%s", diff)
	}
	if strings.Contains(v.Violation, "meridian") {
		t.Errorf("the violation %q recommends a command", v.Violation)
	}
	for _, text := range texts {
		if !strings.Contains(v.Violation, text) {
			t.Errorf("the violation %q lacks %q", v.Violation, text)
		}
	}
}

func TestLogsFindsLostRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outvoted = "from that of the majority (us-east-1/2, us-east-1/3): it has lost a record"
		c, key := stopWithKey(t)
		user := c.KMS(damagedRegion).Trying(10) // the Region may be electing a leader
		_, err := user.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: &key})
		kmstest.OK(t, err)
		disable := lastEntry(t, c)
		expectLogs(t, c, key) // the node only lags

		applyOffline(t, c, eventlog.Entry{Index: disable.Index, Term: disable.Term})
		expectLogs(t, c, key, outvoted, "; see key "+key)

		_, err = user.UpdateKeyDescription(t.Context(), &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: &key})
		kmstest.OK(t, err)
		applyOffline(t, c, lastEntry(t, c))
		user.Make(false)
		expectLogs(t, c, key, outvoted, "; see key "+key)

		onUsersCluster := &run{Options: Options{Note: t.Logf}, c: c.Cluster.Cluster}
		if v := onUsersCluster.verifyLogs(t.Context()); !strings.Contains(v.Violation, "meridian replace us-east-1/1") {
			t.Errorf("on a cluster that stays, the violation %q lacks the next step", v.Violation)
		}

		found, err := c.Client().Verify(t.Context())
		kmstest.OK(t, err)
		if text := found.Text(); !strings.Contains(text, outvoted+". Next: `meridian replace us-east-1/1`") {
			t.Errorf("verify does not advise replacing the node:\n%s", text)
		}
		for i, n := range found.Nodes {
			if !n.ChainOK {
				t.Errorf("the hash chain of %s counts as broken", n.Name)
			}
			if i > 0 && len(n.Problems) > 0 {
				t.Errorf("%s has the problems %q, want none", n.Name, n.Problems)
			}
		}
	})
}

// A node with bad data could win the election, so the advice must start the others by name.
func TestVerifyAdvisesStartingOnlyGoodNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		c.KMS(damagedRegion).Trying(10).Make(false)
		skipped := lastEntry(t, c)
		applyOffline(t, c, eventlog.Entry{Index: skipped.Index, Term: skipped.Term})
		kmstest.OK(t, c.Stop(t.Context(), "us-east-1/2"))
		kmstest.OK(t, c.Stop(t.Context(), "us-east-1/3"))
		expectAdvice := func(want string, times int) {
			t.Helper()
			found, err := c.Client().Verify(t.Context())
			kmstest.OK(t, err)
			if text := found.Text(); strings.Count(text, want) != times {
				t.Errorf("verify does not advise %q for %d nodes:\n%s", want, times, text)
			}
		}
		expectAdvice("Next: `meridian start us-east-1/2 us-east-1/3`, and then `meridian replace us-east-1/1`", 1)

		kmstest.OK(t, os.Truncate(c.Dir.Node("us-east-1/3").Keystore(), 100))
		expectAdvice("too few good nodes to replace it", 2)
	})
}

func TestVerifyDoesNotCountOnUnreadableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		kmstest.OK(t, c.Start(t.Context(), damagedNode)) // which flushes its state to a table
		for _, name := range c.File.Nodes() {
			kmstest.OK(t, c.Stop(t.Context(), name))
		}
		tables, err := filepath.Glob(filepath.Join(c.Dir.Node(damagedNode).State(), "*", "*.sst"))
		kmstest.OK(t, err)
		for _, table := range tables {
			data, err := os.ReadFile(table)
			kmstest.OK(t, err)
			data[10]++
			kmstest.OK(t, os.WriteFile(table, data, 0o600))
		}
		kmstest.OK(t, os.RemoveAll(c.Dir.Node("us-east-1/3").State()))

		_, err = c.Client().Verify(t.Context())
		if err == nil {
			t.Fatal("verify read every node")
		}
		before, _, _ := strings.Cut(err.Error(), "us-east-1/3: ")
		if !strings.Contains(before, damagedNode+": ") {
			t.Errorf("the error %q is not in node order", err)
		}
		if want := "verify again once us-east-1/3 can be read"; !strings.Contains(err.Error(), want) {
			t.Errorf("the error %q lacks %q", err, want)
		}
	})
}

func TestWarningOfUnappliedRecordsStartsOnlyGoodNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		state, saved := c.Dir.Node(damagedNode).State(), t.TempDir()
		kmstest.OK(t, os.CopyFS(saved, os.DirFS(state)))
		kmstest.OK(t, c.Start(t.Context(), damagedNode))
		c.KMS(damagedRegion).Trying(10).Make(false)
		c.At(damagedNode).Keys()
		for _, name := range c.File.Nodes() {
			kmstest.OK(t, c.Stop(t.Context(), name))
		}
		kmstest.OK(t, os.RemoveAll(state))
		kmstest.OK(t, os.CopyFS(state, os.DirFS(saved)))

		expectStart := func(nodes string) {
			t.Helper()
			var got string
			ctx := freshness.Watch(t.Context(), func(n freshness.Notice) { got += n.Text })
			_, _ = c.Client().Verify(ctx) // it warns even if it cannot read every node
			want := "for us-east-1/1, so acknowledged writes may be missing: run `meridian start " + nodes + "`"
			if !strings.Contains(got, want) {
				t.Errorf("the warning %q lacks %q", got, want)
			}
		}
		expectStart(damagedRegion)
		kmstest.OK(t, os.RemoveAll(c.Dir.Node("us-east-1/3").State()))
		expectStart("us-east-1/1 us-east-1/2")
		kmstest.OK(t, os.Truncate(c.Dir.Node("us-east-1/2").Keystore(), 100))
		expectStart("us-east-1/1")
	})
}

func TestVerifyAdvisesStoppingANodeThatRuns(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		state, saved := c.Dir.Node(damagedNode).State(), t.TempDir()
		kmstest.OK(t, os.CopyFS(saved, os.DirFS(state)))
		kmstest.OK(t, c.Start(t.Context(), damagedNode)) // its Raft log must have the entry that it skips
		c.KMS(damagedRegion).Trying(10).Make(false)
		skipped := lastEntry(t, c)
		c.At(damagedNode).Keys()
		kmstest.OK(t, c.Stop(t.Context(), damagedNode))

		kmstest.OK(t, os.RemoveAll(state))
		kmstest.OK(t, os.CopyFS(state, os.DirFS(saved)))
		applyOffline(t, c, eventlog.Entry{Index: skipped.Index, Term: skipped.Term})
		kmstest.OK(t, os.RemoveAll(c.Dir.Watermarks())) // or it would not start
		_ = c.Start(t.Context(), damagedNode)           // it runs, but stays one record behind, and so never gets ready

		found, err := c.Client().Verify(t.Context())
		kmstest.OK(t, err)
		const want = "Next: `meridian stop us-east-1/1`, and then `meridian replace us-east-1/1`"
		if text := found.Text(); !strings.Contains(text, want) {
			t.Errorf("verify lacks %q:\n%s", want, text)
		}
	})
}

func TestLogsNamesKeyOfLostMaterial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		key := c.KMS(damagedRegion).Trying(10).Make(false)
		applyOffline(t, c, lastEntry(t, c))
		expectLogs(t, c, key, "is missing from key "+key)
	})
}

func TestLogsNamesKeyOfUndecryptableMaterial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := stopWithKey(t)
		other, err := keyring.New(c.File.ID, damagedRegion, rand.Reader)
		kmstest.OK(t, err)
		kmstest.OK(t, c.Dir.Node(damagedNode).Ring().Save(other, rand.Reader))
		expectLogs(t, c, key, "cannot decrypt 1 of 1 key materials, such as that of key "+key)
	})
}

func TestLogsNamesBothSidesWithoutMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		c.KMS(damagedRegion).Trying(10).Make(false)
		skipped := lastEntry(t, c)
		applyOffline(t, c, eventlog.Entry{Index: skipped.Index, Term: skipped.Term})
		kmstest.OK(t, c.Stop(t.Context(), "us-east-1/2"))
		kmstest.OK(t, os.RemoveAll(c.Dir.Node("us-east-1/2").State()))

		r := &run{Options: Options{Note: t.Logf}, c: c.Cluster.Cluster}
		v := r.verifyLogs(t.Context())
		if want := []string{damagedNode, "us-east-1/3"}; !slices.Equal(v.Subject.Nodes, want) {
			t.Errorf("%q concerns the nodes %q, want %q", v.Violation, v.Subject.Nodes, want)
		}
	})
}

// An unscheduledDomain loses the index of scheduled work.
type unscheduledDomain struct{ region.Domain }

func (d unscheduledDomain) Evolve(w rows.Writer, seq uint64, record *eventlog.Record) error {
	err := d.Domain.Evolve(w, seq, record)
	var due []string
	for row := range w.Scan([]byte("t/"), nil) {
		due = append(due, string(row))
	}
	for _, row := range due {
		w.Delete([]byte(row))
	}
	return err
}

func TestLogsNamesKeyOfMissingRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := stopWithKey(t)
		user := c.KMS(damagedRegion).Trying(10)
		_, err := user.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key})
		kmstest.OK(t, err)
		applyWith(t, c, unscheduledDomain{soundDomain}, lastEntry(t, c))
		expectLogs(t, c, key, "is missing; see key "+key)

		found, err := c.Client().Verify(t.Context())
		kmstest.OK(t, err)
		problems := found.Nodes[0].Findings
		if len(problems) != 2 {
			t.Errorf("got the problems %q, want one from the replay and one from the check of the indexes", problems)
		}
		for _, p := range problems {
			if !slices.Equal(p.Keys, []string{key}) {
				t.Errorf("%q concerns the keys %q, want %s", p, p.Keys, key)
			}
		}
	})
}

func TestLogsNamesTheRowBehindADigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := stopWithKey(t)
		status, err := c.Client().NodeStatus(t.Context(), "us-east-1/2")
		kmstest.OK(t, err)
		node := view.NodeVerification{Name: damagedNode, Findings: []diagnosis.Problem{
			{Text: "the digests differ", Record: status.Seq}, // which has created an innocent key
			{Text: "row k/guilty differs", Row: "k/guilty", Keys: []string{"guilty"}},
		}}
		text, _ := new(run).describeProblems(t.Context(), c.Cluster.Cluster, node)
		if want := damagedNode + ": the digests differ; row k/guilty differs; see key guilty"; text != want {
			t.Errorf("got %q, want %q", text, want)
		}
	})
}

func TestSubjectOfInvariantOmitsAccount(t *testing.T) {
	ref := keyengine.Ref{Account: "111122223333", KeyID: "mrk-1"}
	for key, want := range map[string][]string{ref.String(): {ref.KeyID}, ref.KeyID: {ref.KeyID}, "": nil} {
		got := subjectOf(protocol.Finding{Key: key, Region: "eu-west-1"})
		if diff := cmp.Diff(&diagnosis.Subject{Keys: want, Region: "eu-west-1"}, got); diff != "" {
			t.Errorf("the subject for key %q differs (-want +got):\n%s", key, diff)
		}
	}
}
