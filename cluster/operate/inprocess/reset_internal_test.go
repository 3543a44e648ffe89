package inprocess

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/primitive/rsa"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// TestResetWastesNothing checks that the admin clients and the RSA pool last as long as the server.
func TestResetWastesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodetest.PrepareBubble(t)
		config := &ServeConfig{Network: memnet.New().Host(), DefaultPort: 5200}
		s := startServer(t, config, "--regions", east+",eu-west-1")
		connect := func() *adminapi.Client {
			c, err := adminapi.Connect(config.Network, s.Dir, east+"/1")
			s.must(err)
			return c
		}
		before, keys := connect(), s.node.Machine.Generator
		s.must(s.Reset(t.Context(), layout.Fixed{IDs: "changes cluster.json"}))
		s.want(connect() == before, "the same admin client after a reset")
		_, err := before.Status(t.Context())
		s.must(err)
		adminapi.Disconnect(s.Dir)
		s.want(connect() != before, "a new admin client after Disconnect")

		s.want(keys != nil && s.node.Machine.Generator == keys, "the same RSA pool after a reset")
		s.must(s.Close())
		_, err = keys.Generate(t.Context(), "", "RSA_2048")
		s.want(errors.Is(err, rsa.ErrClosed), "the RSA pool to close with the server")
	})
}

// A reset that cannot apply the seed file reports it, shows no part of the file, and can be repeated.
func TestResetWithFailingSeedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodetest.PrepareBubble(t)
		const first, second = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"
		file := filepath.Join(t.TempDir(), "keys.yaml")
		text := "keys: [{keyId: " + first + ", aliases: [alias/a]}, {keyId: " + second + "}]"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		config := &ServeConfig{Network: memnet.New().Host(), DefaultPort: 5200}
		s := startServer(t, config, "--regions", east, "--seed-file", file)

		config.Seeds.Keys[1].Aliases = []string{"alias/aws/reserved"}
		status, body := s.do(http.MethodPost, "/reset", "")
		s.want(status == http.StatusInternalServerError && strings.Contains(body, "is empty"), "an error, got "+body)
		status, body = s.do(http.MethodGet, "/v1/keys", "")
		s.want(status == http.StatusOK && !strings.Contains(body, first), "no keys, got "+body)

		config.Seeds.Keys[1].Aliases = nil
		status, body = s.do(http.MethodPost, "/reset", "")
		s.want(status < http.StatusMultipleChoices, "a reset, got "+body)
		s.wantGet("/v1/keys", first, second)
	})
}
