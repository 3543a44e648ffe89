package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// restartFixture is a recording cluster with one key. It hides record.json and puts it back, upon which the gateway
// ends a part and begins the next, as it does at a restart.
type restartFixture struct {
	*bubbletest.Cluster
	t    *testing.T
	path string // of the recording
	key  string
}

func withRestarts(t *testing.T, test func(*restartFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &restartFixture{t: t, path: filepath.Join(t.TempDir(), "run.jsonl")}
		options := operate.Options{Regions: []string{firstRegion}, Nodes: 1}
		f.Cluster = bubbletest.New(t, bubbletest.Options{Options: options})
		_, err := recorder.Start(t.Context(), f.Client(), f.path, recorder.DefaultMaxBytes)
		kmstest.OK(t, err)
		f.key = endpoint.Text(f.call("CreateKey", `"MultiRegion":true`), "KeyMetadata.KeyId")
		test(f)
	})
}

func (f *restartFixture) start() { f.renameConfig(".hidden", "") }
func (f *restartFixture) stop()  { f.renameConfig("", ".hidden") }

func (f *restartFixture) renameConfig(oldSuffix, newSuffix string) {
	config := f.Client().Dir.RecordFile()
	kmstest.OK(f.t, os.Rename(config+oldSuffix, config+newSuffix))
	time.Sleep(300 * time.Millisecond) // until the gateway has reloaded it, but not yet polled the log
}

// call sends a request for the key, with further JSON fields, through the gateway.
func (f *restartFixture) call(operation, fields string, headers ...string) (output any) {
	f.t.Helper()
	time.Sleep(time.Millisecond)
	body := "{" + strings.TrimSuffix(fmt.Sprintf(`"KeyId":%q,%s`, f.key, fields), ",") + "}"
	addr := f.File.Addr(f.File.Port)
	key := endpoint.DevelopmentKey("")
	r, err := client.NewSignedRequest(f.t.Context(), addr, firstRegion, operation, []byte(body), key, headers...)
	kmstest.OK(f.t, err)
	resp, err := f.HTTP.Do(r)
	kmstest.OK(f.t, err)
	defer resp.Body.Close()
	_ = json.NewDecoder(resp.Body).Decode(&output) // some operations have no output
	if resp.StatusCode != http.StatusOK {
		f.t.Fatalf("%s returned %v, want success", operation, output)
	}
	return output
}

// edit changes a file of the recording around the last occurrence of a text.
func (f *restartFixture) edit(suffix, text string, change func(before, after string) string) {
	f.t.Helper()
	content, err := os.ReadFile(f.path + suffix)
	kmstest.OK(f.t, err)
	i := bytes.LastIndex(content, []byte(text))
	if i < 0 {
		f.t.Fatalf("the recording lacks %s:\n%s", text, content)
	}
	changed := change(string(content[:i]), string(content[i+len(text):]))
	kmstest.OK(f.t, os.WriteFile(f.path+suffix, []byte(changed), 0o600))
}

func (f *restartFixture) falsify(suffix, text, replacement string) {
	f.t.Helper()
	f.edit(suffix, text, func(before, after string) string { return before + replacement + after })
}

func (f *restartFixture) wantViolation(want bool) {
	f.t.Helper()
	h, err := recording.Load(f.path)
	kmstest.OK(f.t, err)
	verdicts := clients.CheckAll(h, clients.Options{})
	if got := strings.Contains(fmt.Sprint(verdicts), "VIOLATED"); got != want {
		f.t.Errorf("found a violation: %t, want %t\n%v\n%s", got, want, verdicts, clients.Summary(verdicts))
	}
}

// wantChecked checks how many writes were compared with the event log.
func (f *restartFixture) wantChecked(want int) {
	f.t.Helper()
	h, err := recording.Load(f.path)
	kmstest.OK(f.t, err)
	verdicts := clients.CheckAll(h, clients.Options{})
	if v := verdicts[len(verdicts)-1]; v.Checker != "logged" || v.Checked != want {
		f.t.Errorf("the last verdict is\n%v\nwant logged with %d writes", v, want)
	}
}

// The node stops first, as it can in `meridian down`, and is still down during the second part. Only the sweep of
// the third reads the key.
func TestRestartRevealsLostWrite(t *testing.T) {
	withRestarts(t, func(f *restartFixture) {
		f.call("DisableKey", "")
		const node = firstRegion + "/1"
		kmstest.OK(f.t, f.Stop(f.t.Context(), node))
		f.stop()
		f.start()
		f.stop()
		kmstest.OK(f.t, f.Start(f.t.Context(), node))
		f.start()
		ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
		defer cancel()
		kmstest.OK(f.t, recorder.Converge(ctx, f.Client()))
		f.stop()

		f.wantViolation(false)
		f.falsify(".3", `"Disabled"`, `"Enabled"`)
		f.wantViolation(true)
	})
}

func TestRestartAllowsForWriteBetweenParts(t *testing.T) {
	withRestarts(t, func(f *restartFixture) {
		f.stop()
		f.call("DisableKey", "")
		f.start()
		f.call("DescribeKey", "")
		f.stop()
		f.wantViolation(false)
	})
}

func TestRestartAfterTornPart(t *testing.T) {
	withRestarts(t, func(f *restartFixture) {
		f.call("DisableKey", "")
		f.stop()
		f.edit("", "DisableKey", func(before, _ string) string { return before })
		f.start()
		for range 3 {
			f.call("DescribeKey", "")
		}
		f.stop()

		f.wantViolation(false)
		f.wantChecked(1) // the CreateKey of the torn part
		f.falsify(".2", `"Disabled"`, `"Enabled"`)
		f.wantViolation(true)
	})
}

func TestRestartAllowsForDeduplicatedRetry(t *testing.T) {
	withRestarts(t, func(f *restartFixture) {
		invocation := uuid.NewString()
		f.call("DisableKey", "", "Amz-Sdk-Invocation-Id", invocation, "Amz-Sdk-Request", "attempt=1")
		f.stop()
		f.start()
		f.call("EnableKey", "")
		f.call("DisableKey", "", "Amz-Sdk-Invocation-Id", invocation, "Amz-Sdk-Request", "attempt=2")
		if got := endpoint.Text(f.call("DescribeKey", ""), "KeyMetadata.KeyState"); got != "Enabled" {
			f.t.Errorf("the key is %s after the retry, want Enabled", got)
		}
		f.stop()
		f.wantViolation(false)
		f.wantChecked(3)
	})
}

func TestRestartComparesPoliciesByPermissions(t *testing.T) {
	const policy = `{"Statement":[{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}]}`
	withRestarts(t, func(f *restartFixture) {
		f.call("PutKeyPolicy", fmt.Sprintf(`"Policy":%q`, policy))
		f.stop()
		f.start()
		f.call("GetKeyPolicy", "")
		f.stop()

		f.wantViolation(false)
		f.falsify(".2", `"kms:*"`, `"kms:Get*"`)
		f.wantViolation(true)
	})
}
