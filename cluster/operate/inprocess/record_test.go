package inprocess

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// Only its idempotency key matches a retry with a first attempt that was not recorded. The gateway and the Region must
// therefore derive the same one, also from an access key that the Region does not know.
func TestDropInRetryIsFoundInTheLog(t *testing.T) {
	for name, account := range map[string]string{"default account": "", "chosen account": "111122223333"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := dropInConfig(t)
				config.DropInAccount = account
				s := startServer(t, config, "--regions", east)
				invocations := map[string]string{} // by access key
				for _, accessKey := range []string{"test", "444455556666", "testing", ""} {
					invocations[accessKey] = uuid.NewString()
					s.attemptCreateKey(accessKey, invocations[accessKey])
				}

				file := filepath.Join(t.TempDir(), "run.jsonl")
				_, err := recorder.Start(t.Context(), s.Client(), file, 1<<20)
				s.must(err)
				for accessKey, invocation := range invocations {
					s.attemptCreateKey(accessKey, invocation)
				}
				_, err = recorder.Stop(t.Context(), s.Client())
				s.must(err)
				s.wantLoggedKeys(file, len(invocations))
			})
		})
	}
}

func TestShutdownCompletesAnInMemoryRecording(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "run.jsonl")
		s := startServer(t, dropInConfig(t), "--regions", east, "--record", file)
		s.attemptCreateKey("test", uuid.NewString())
		s.must(s.Close())
		s.wantLoggedKeys(file, 1)

		_, missing, err := recording.Inspect(file)
		s.must(err)
		if len(missing) > 0 {
			t.Errorf("the recording is incomplete: %q", missing)
		}
	})
}

// dropInConfig configures an in-memory server that verifies no signatures. Call it in a synctest bubble.
func dropInConfig(t *testing.T) *ServeConfig {
	nodetest.PrepareBubble(t)
	config := &ServeConfig{Network: memnet.New().Host(), DefaultPort: 5200}
	config.DropIn = new(true)
	config.Gateway.UnsignedRegion = east
	return config
}

// attemptCreateKey sends one attempt of a CreateKey, which is unsigned if accessKey is empty.
func (s *testServer) attemptCreateKey(accessKey, invocation string) {
	s.t.Helper()
	r, err := http.NewRequest(http.MethodPost, "http://"+s.File.Addr(s.File.Port), strings.NewReader("{}"))
	s.must(err)
	r.Close = true
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "TrentService.CreateKey")
	r.Header.Set("Amz-Sdk-Invocation-Id", invocation)
	if accessKey != "" {
		credential := accessKey + "/20000101/" + east + "/kms/aws4_request"
		r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+credential+", SignedHeaders=host, Signature=0")
	}

	resp, err := network.HTTP(s.Program.Network).RoundTrip(r)
	s.must(err)
	defer resp.Body.Close()
	s.want(resp.StatusCode == http.StatusOK, "a new key, got "+resp.Status)
}

// wantLoggedKeys checks that the recording's writes are n of CreateKey, and that the checker "logged" passes them all.
func (s *testServer) wantLoggedKeys(file string, n int) {
	s.t.Helper()
	h, err := recording.Load(file)
	s.must(err)
	verdicts := clients.CheckAll(h, clients.Options{})
	logged := verdicts[len(verdicts)-1]
	if !logged.OK() {
		s.t.Errorf("a correct server failed: %v", logged)
	}
	want := []clients.WriteCount{{Operation: "CreateKey", Acknowledged: n, Checked: n}}
	if diff := cmp.Diff(want, logged.Writes); diff != "" {
		s.t.Errorf("writes (-want +got):\n%s", diff)
	}
}
