package replication_test

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/replication"
)

// TestMaterialIsNeverLogged also delivers every message again, as a sender does after a lost response.
func TestMaterialIsNeverLogged(t *testing.T) {
	var log strings.Builder // the handler serializes its writes
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	var secrets [][]byte
	withFixture(t, reliable, func(fx *fixture) {
		var peers []replication.Peer
		for region, s := range fx.regions {
			s.relay.Stop()
			peers = append(peers, replication.Peer{Region: region, SigningKey: s.ring.Public().Signing})
		}
		for _, s := range fx.regions {
			s.relay = replication.New(replication.Config{
				Place: s.place, ClusterID: cluster, Peers: peers, Region: s, Ring: s.ring, Bus: s.bus,
				Settings: fx.settings, Logger: logger,
			})
			fx.startRelay(s)
		}

		ref, passed := runKeyLifecycle(fx, fx.listen())
		for _, p := range passed {
			if _, err := fx.regions[p.src].bus.Request(fx.t.Context(), p.dst, p.kind, p.envelope); err != nil {
				t.Errorf("deliver a %s again: %v", p.kind, err)
			}
		}
		for _, m := range fx.regions[east].family(ref).Record.Materials {
			secrets = append(secrets, fx.regions[east].plain(t, ref, m.ID))
		}
	})

	if log.Len() == 0 {
		t.Fatal("the relays logged nothing")
	}
	for _, secret := range secrets {
		for encoding, text := range map[string]string{
			"quoted":      strings.Trim(strconv.Quote(string(secret)), `"`),
			"decimal":     fmt.Sprint(secret),
			"hexadecimal": fmt.Sprintf("%x", secret),
			"base64":      base64.RawStdEncoding.EncodeToString(secret),
		} {
			if strings.Contains(log.String(), text) {
				t.Errorf("the log has key material (%s)", encoding)
			}
		}
	}
}
