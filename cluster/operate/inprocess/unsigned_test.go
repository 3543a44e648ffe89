package inprocess

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/region/peer/network"
)

func TestUnsignedReplicateKeyStartsItsTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, dropInConfig(t))
		var created struct{ KeyMetadata struct{ Arn string } }
		s.must(json.Unmarshal(s.sendUnsigned("localhost", "CreateKey", `{"MultiRegion": true}`), &created))
		input := fmt.Sprintf(`{"KeyId": %q, "ReplicaRegion": "eu-north-1"}`, created.KeyMetadata.Arn)
		s.sendUnsigned("localhost", "ReplicateKey", input)
	})
}

func TestUnsignedRequestStartsTheRegionOfItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startServer(t, dropInConfig(t))
		created := s.sendUnsigned("kms.eu-north-1.localhost", "CreateKey", "{}")
		if !strings.Contains(string(created), "arn:aws:kms:eu-north-1:") {
			t.Errorf("the key is not in eu-north-1: %s", created)
		}
	})
}

// sendUnsigned sends a KMS request that must succeed, and returns the body of its response.
func (s *testServer) sendUnsigned(host, operation, input string) []byte {
	s.t.Helper()
	r, err := http.NewRequest(http.MethodPost, "http://"+s.File.Addr(s.File.Port), strings.NewReader(input))
	s.must(err)
	r.Close = true
	r.Host = host
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "TrentService."+operation)

	resp, err := network.HTTP(s.Program.Network).RoundTrip(r)
	s.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	s.must(err)
	if resp.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: got %s, want success: %s", operation, resp.Status, body)
	}
	return body
}
