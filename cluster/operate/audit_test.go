package operate_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestAuditLogSurvivesNodeRemoval checks that audit queries still return the records of nodes that
// were removed or replaced.
func TestAuditLogSurvivesNodeRemoval(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		want := map[string]int{}
		call := func(numbers ...string) {
			t.Helper()
			for _, n := range numbers {
				_, err := c.At(east+"/"+n).ListKeys(ctx, &kms.ListKeysInput{})
				must(t, err)
				want[east+"/"+n]++
			}
		}
		call("1", "2", "3")
		must(t, second(c.Add(ctx, east+"/4", false)))
		call("4")
		must(t, second(c.Remove(ctx, east+"/3", true)))
		must(t, second(c.Remove(ctx, east+"/4", false)))
		must(t, second(c.Add(ctx, east+"/3", false)))
		must(t, second(c.Replace(ctx, east+"/2", true)))
		call("2", "3")
		time.Sleep(time.Minute) // wait for the periodic audit log flush
		reported := map[string]int{}
		must(t, c.Client().Audit(ctx, client.AuditQuery{}, func(r *audit.Record) error {
			reported[r.Event.Meridian.Node]++
			return nil
		}))
		if !maps.Equal(reported, want) {
			t.Errorf("calls by node: %v, want %v", reported, want)
		}
		if dirs, err := os.ReadDir(c.Dir.RetainedAudit(east)); err != nil || len(dirs) != 3 {
			t.Errorf("kept: %v, %v", dirs, err)
		}
	})
}

func TestVerifyDetectsTruncatedLogOfReplacedNode(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		for range 3 {
			must(t, second(c.At(east+"/2").ListKeys(ctx, &kms.ListKeysInput{})))
		}
		time.Sleep(time.Minute) // until the other Region has stored the log's head
		must(t, second(c.Replace(ctx, east+"/2", true)))
		if v, err := c.Client().Verify(ctx); err != nil || !v.OK || len(v.Unchecked) > 0 {
			t.Fatalf("before the truncation, Verify = %+v, %v", v, err)
		}

		dir := truncateFormerLog(t, c)
		v, err := c.Client().Verify(ctx)
		if err != nil || v.OK || !strings.Contains(fmt.Sprint(v), "the log was truncated") {
			t.Errorf("Verify = %+v, %v", v, err)
		}

		must(t, os.Remove(filepath.Join(dir, audit.OwnerFile)))
		wantVerification(t, c, true, "NOT CHECKED: audit log in "+dir+": its node is unknown")
		must(t, os.RemoveAll(dir))
		wantVerification(t, c, true, "NOT CHECKED: audit log of former node ")
	})
}

func TestVerifyTellsPowerLossFromTampering(t *testing.T) {
	const node = east + "/2"
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		zeroRecord := func(number int) {
			path := filepath.Join(c.Dir.Node(node).Audit(), "00000001.jsonl")
			text, err := os.ReadFile(path)
			must(t, err)
			clear(bytes.Split(text, []byte("\n"))[number-1])
			must(t, os.WriteFile(path, text, 0o600))
		}
		time.Sleep(time.Second)       // until the node has applied the Region's first record
		must(t, c.Restart(ctx, node)) // flushes the state, which Verify needs of a killed node
		for range 5 {
			must(t, second(c.At(node).ListKeys(ctx, &kms.ListKeysInput{})))
		}
		time.Sleep(time.Second) // until the records are in the file
		must(t, c.Kill(ctx, node))
		zeroRecord(4)
		const lost = "NOT CHECKED: audit log of " + node + ": a power loss destroyed the records after 3 and before 5"
		wantVerification(t, c, true, lost)
		must(t, c.Start(ctx, node))
		wantVerification(t, c, true, lost)

		zeroRecord(2)
		wantVerification(t, c, false, "audit log: record 3 follows record 1")
	})
}

func TestVerifyTellsKillFromTruncation(t *testing.T) {
	const node = east + "/1"
	withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx := t.Context()
		key := c.KMS(east).Make(true)
		putBack := copyRegion(t, c, east) // the restart flushes the state
		c.KMS(east).Replicate(key, c.KMS(west))
		time.Sleep(40 * time.Second) // until west has a signed hash of the new records
		must(t, c.Kill(ctx, node))
		wantVerification(t, c, true, "NOT CHECKED: event log of "+node+" after record")

		must(t, c.Start(ctx, node))
		putBack()
		wantVerification(t, c, false, east+" truncated its event log")
	})
}

// truncateFormerLog cuts the only retained audit log of us-east-1 to its first record, and returns its directory.
func truncateFormerLog(t *testing.T, c *bubbletest.Cluster) string {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(c.Dir.RetainedAudit(east), "*", "*.jsonl"))
	if len(files) != 1 {
		t.Fatalf("archived audit files: %q", files)
	}
	text, err := os.ReadFile(files[0])
	must(t, err)
	must(t, os.Truncate(files[0], int64(bytes.IndexByte(text, '\n')+1)))
	return filepath.Dir(files[0])
}

// wantVerification checks the verdict of Verify, and a part of its output.
func wantVerification(t *testing.T, c *bubbletest.Cluster, ok bool, want string) {
	t.Helper()
	v, err := c.Client().Verify(t.Context())
	if err != nil || v.OK != ok || !strings.Contains(v.Text(), want) {
		t.Errorf("Verify: ok %t, %v; want %t and %q in\n%s", v.OK, err, ok, want, v.Text())
	}
	namesNode := regexp.MustCompile(`NOT CHECKED: event log of [\w-]+/`)
	if want := namesNode.MatchString(v.Text()); v.EventLogUnchecked != want {
		t.Errorf("EventLogUnchecked = %t, want %t for\n%s", v.EventLogUnchecked, want, v.Text())
	}
}

// The coordinator host has only the part of a remote node's log that it downloaded.
func TestVerifyChecksDownloadedLogOfFormerRemoteNode(t *testing.T) {
	sizetest.Slow(t)
	const node = east + "/2"
	withMachines(t, []string{east, west}, 1, func(t *testing.T, c *bubbletest.Cluster, _ ...*bubbletest.Remote) {
		reload(t, c)
		ctx := t.Context()
		serveRequests := func() {
			for range 6 {
				c.KMS(east).With(func(o *kms.Options) { // the header makes the gateway rotate through the nodes
					o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue("X-Meridian-Consistency", "default"))
				}).Keys()
			}
			time.Sleep(time.Minute) // until the other Region has stored the log's head
		}
		serveRequests()
		wantVerification(t, c, true, node) // downloads the log
		serveRequests()
		must(t, second(c.Remove(ctx, node, true)))
		wantVerification(t, c, true, "records 4 to 6 were never downloaded")

		truncateFormerLog(t, c)
		wantVerification(t, c, false, "record 3 is missing although other nodes stored its hash")
		wantVerification(t, c, false, "it ends at record 1, but was downloaded up to record 3")
	})
}

func TestVerifyReportsFormerLogWithoutHead(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		c.At(east + "/2").Keys()
		must(t, second(c.Remove(t.Context(), east+"/2", true)))
		wantVerification(t, c, true, "no other Region holds a hash of it")
	})
}

func TestAuditWarnsOfHiddenGaps(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, node := t.Context(), east+"/2"
		createKey := func() string {
			out, err := c.At(node).CreateKey(ctx, &kms.CreateKeyInput{})
			must(t, err)
			time.Sleep(time.Second)
			return *out.KeyMetadata.KeyId
		}
		expect := func(q client.AuditQuery, want string) {
			t.Helper()
			reader, warnings := *c.Client(), ""
			reader.Note = func(format string, args ...any) { warnings += fmt.Sprintf(format, args...) }
			must(t, reader.Audit(ctx, q, func(*audit.Record) error { return nil }))
			if (warnings == "") != (want == "") || !strings.Contains(warnings, want) {
				t.Errorf("%+v warns %q, want %q", q, warnings, want)
			}
		}
		older := createKey()
		must(t, c.Stop(ctx, node))
		expect(client.AuditQuery{Key: older}, "")
		must(t, c.Start(ctx, node))
		must(t, c.Kill(ctx, node))
		expect(client.AuditQuery{Key: older}, "was interrupted at its end")
		must(t, c.Start(ctx, node))
		must(t, c.AwaitReady(ctx))
		newer := createKey()

		expect(client.AuditQuery{Key: older}, node+" was interrupted by a crash")
		expect(client.AuditQuery{Failed: true}, node+" was interrupted by a crash")
		expect(client.AuditQuery{Key: newer}, "")
		expect(client.AuditQuery{}, "") // shows the AuditLogInterrupted record itself
	})
}

func TestVerifyAfterRecoveryOfOlderCopy(t *testing.T) {
	sizetest.Slow(t)
	for _, ranFromCopy := range []bool{false, true} {
		withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
			write := func() {
				for range 3 {
					c.KMS(east).Make(false)
					time.Sleep(time.Minute) // until the other Region has stored the logs' heads
				}
			}
			write()
			putBack := copyRegion(t, c, east)
			write()
			putBack()
			if ranFromCopy {
				must(t, runAdvice(t.Context(), c, "start "+east))
				write()
				wantVerification(t, c, false, "forked its event log")
				must(t, runAdvice(t.Context(), c, "stop "+east))
			}
			must(t, second(c.RecoverRegion(t.Context(), east, operate.RecoverOptions{Force: true})))
			wantVerification(t, c, true, "when a recovery set it aside")

			dir := truncateFormerLog(t, c)
			wantVerification(t, c, false, "the log was truncated")
			moveRecordedEnd(t, dir)
			wantVerification(t, c, false, "the log was truncated")
		})
	}
}

// moveRecordedEnd edits a recovery's note in dir, so that it names the present end of that audit log.
func moveRecordedEnd(t *testing.T, dir string) {
	t.Helper()
	path := filepath.Join(dir, "recovered-at")
	text, err := os.ReadFile(path)
	must(t, err)
	var note map[string]any
	must(t, json.Unmarshal(text, &note))

	log, err := audit.CheckStopped(dir, nil)
	must(t, err)
	note["number"], note["hash"] = log.Last, log.LastHash
	must(t, layout.WriteFile(path, note, 0o600))
}

func TestVerifyFindsCopyFromBeforeRecovery(t *testing.T) {
	withSingleNodes(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		putBack := copyRegion(t, c, east)
		c.KMS(east).Make(false)
		time.Sleep(time.Minute) // until the other Region has stored the log's head
		must(t, c.Stop(t.Context(), east+"/1"))
		must(t, second(c.RecoverRegion(t.Context(), east, operate.RecoverOptions{Force: true})))
		dir := c.Dir.Node(east + "/1")
		recovered, err := layout.ReadNode(dir)
		must(t, err)

		putBack()
		wantVerification(t, c, false, "from before the last recovery")
		must(t, layout.WriteNode(dir, recovered)) // as if only the stores had been put back
		wantVerification(t, c, false, "from before the last recovery")
	})
}
