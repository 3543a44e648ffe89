package integration_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// slowGenerator simulates a loaded host by taking 20 seconds to generate an RSA key.
type slowGenerator struct{}

// Generate implements region.Generator.
func (slowGenerator) Generate(ctx context.Context, _, spec string) (primitive.Material, error) {
	if strings.HasPrefix(spec, "RSA_") {
		select {
		case <-time.After(20 * time.Second):
		case <-ctx.Done():
			return primitive.Material{}, ctx.Err()
		}
		spec = "ECC_NIST_P256" // a cheap substitute; the test never uses the key
	}
	return builtin.Set().Generate(spec, rand.Reader)
}

// TestSlowKeyGeneration checks that a 20-second RSA key generation succeeds on the first attempt
// through any node.
func TestSlowKeyGeneration(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{
			Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 3}, Change: func(c *node.Config) { c.Generator = slowGenerator{} },
		})
		us, once := c.KMS("us-east-1"), func(o *kms.Options) { o.RetryMaxAttempts = 1 }
		for range 3 { // reach each node once
			start := time.Now()
			created, err := us.CreateKey(t.Context(), &kms.CreateKeyInput{KeySpec: "RSA_4096", KeyUsage: "SIGN_VERIFY"}, once)
			if took := time.Since(start).Round(time.Second); err != nil || took != 20*time.Second || created.KeyMetadata.KeySpec != "RSA_4096" {
				t.Errorf("after %v: %v", took, err)
			}
			time.Sleep(150 * time.Millisecond)
		}
	})
}

// TestRecordedHistoryIsLinearizable records real requests and runs the linearizability checker on
// them. It then injects a stale read, which the checker must detect.
func TestRecordedHistoryIsLinearizable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.jsonl")
	var key string
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		ctx, us := t.Context(), c.KMS("us-east-1")
		_, err := recorder.Start(ctx, c.Client(), file, recorder.DefaultMaxBytes)
		kmstest.OK(t, err)
		if _, err := recorder.Start(ctx, c.Client(), file+"2", recorder.DefaultMaxBytes); err == nil {
			t.Error("a second concurrent recording was accepted")
		}
		key = us.Make(false)
		blob := us.Seal(key, "attack at dawn")
		us.Opens(blob, "attack at dawn")
		for _, text := range []string{"one", "two", "three"} {
			_, err := us.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: &text})
			kmstest.OK(t, err)
			time.Sleep(time.Second) // separate the requests in virtual time, or they would count as concurrent
			_, err = us.Describe(key)
			kmstest.OK(t, err)
			time.Sleep(time.Second)
		}
		done, err := recorder.Stop(ctx, c.Client())
		if kmstest.OK(t, err); done.File != file || done.Bytes == 0 {
			t.Errorf("recorded %+v", done)
		}
		_, err = us.Describe(key) // must not be recorded
		kmstest.OK(t, err)
		text, err := os.ReadFile(file)
		kmstest.OK(t, err)
		for _, secret := range []string{"attack", base64.StdEncoding.EncodeToString([]byte("attack at dawn")), base64.StdEncoding.EncodeToString(blob)[:40]} {
			if bytes.Contains(text, []byte(secret)) {
				t.Errorf("the history holds %q", secret)
			}
		}
	})
	text, err := os.ReadFile(file)
	kmstest.OK(t, err)
	h, err := history.Read(bytes.NewReader(text))
	kmstest.OK(t, err)
	if len(h.Entries) != 9 {
		t.Errorf("%d calls were recorded", len(h.Entries))
	}
	v := clients.CheckAll(h, clients.Options{})[0]
	if !v.OK() {
		t.Errorf("the recording is not linearizable: %+v", v)
	}
	if v.Checked == 0 {
		t.Error("the checker judged no request")
	}
	last := slices.IndexFunc(h.Entries, func(e history.Entry) bool { return e.Operation == "DescribeKey" && e.Response.Description == "three" })
	h.Entries[last].Response.Description = "one"
	if v := clients.CheckAll(h, clients.Options{})[0]; v.Violation == "" {
		t.Errorf("the checker missed a stale read: %+v", v)
	}
}

// failingConsole is a console whose Close fails.
type failingConsole struct{ http.Handler }

func (failingConsole) Close() error { return os.ErrClosed }

// The caller may delete the data directory as soon as Run returns, so the console must have stopped by then.
func TestRunClosesConsole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		gw := gateway.New(gateway.Config{
			File: &c.File, Dir: c.Dir, Network: c.Network, Log: nodetest.Log(t), Console: failingConsole{},
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := gw.Run(ctx); !errors.Is(err, os.ErrClosed) {
			t.Errorf("Run returned %v, want the error of the console's Close", err)
		}
	})
}
