package integration_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestConvergeNotesRotations(t *testing.T) {
	sizetest.Slow(t)
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, a api) {
		note := func(body string) string {
			resp, _ := a.send("POST /converge", body)
			if resp.StatusCode != http.StatusNoContent {
				t.Fatalf("the wait ended with %s", resp.Status)
			}
			return resp.Header.Get("Meridian-Note")
		}
		us := c.KMS(east)
		single, multi, idle := us.Make(false), us.Make(true), us.Make(true)
		a.want("PUT /lag", `{"profile": "aws-like"}`, 200, "")
		for _, key := range []string{single, multi} {
			_, err := us.RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &key})
			kmstest.OK(t, err)
		}
		if got := note(""); !strings.Contains(got, single) || !strings.Contains(got, multi) || strings.Contains(got, idle) {
			t.Errorf("got the note %q, want the two rotating keys", got)
		}
		if got := note(`{"key": "` + multi + `"}`); !strings.Contains(got, multi) || strings.Contains(got, single) {
			t.Errorf("a wait for one key got the note %q", got)
		}
		if got := note(`{"key": "` + idle + `"}`); got != "" {
			t.Errorf("a wait for an idle key got the note %q", got)
		}
		time.Sleep(10 * time.Minute)
		if got := note(""); got != "" {
			t.Errorf("after the rotations, got the note %q", got)
		}
	})
}
