package region_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

func TestDeadlineNamesFailureInsideLeader(t *testing.T) {
	const cause = "the generator is\nbroken"
	for name, node := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				fx := newFixtureWith(t, fixtureConfig{
					place:    place,
					regions:  []string{place.Region},
					logger:   slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError})),
					generate: func(string) (primitive.Material, error) { return primitive.Material{}, errors.New(cause) },
				})
				fx.lead(0)

				_, _, err := fx.call(node, "CreateKey", "", "{}")
				apiErr, _ := errors.AsType[*kmsapi.Error](err)
				if apiErr == nil || apiErr.Code != kmsapi.KMSInternalException {
					t.Fatalf("CreateKey returned %v, want KMSInternalException", err)
				}
				if !strings.Contains(apiErr.Message, "failed inside the leader") {
					t.Errorf("the error %q does not blame the leader's handler", apiErr.Message)
				}
				if attempts := fx.generated.Load(); attempts < 2 {
					t.Errorf("the request got %d attempts, want retries", attempts)
				}
				synctest.Wait()
				if got := strings.Count(log.String(), `the generator is\nbroken`); got != 1 {
					t.Errorf("the log has the cause %d times, want once:\n%s", got, log.String())
				}
			})
		})
	}
}

// The failure of an early attempt must not hide that the Region has lost its leader since.
func TestDeadlineWithoutLeaderNamesNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fx *fixture
		fx = newFixtureWith(t, fixtureConfig{
			place:   place,
			regions: []string{place.Region},
			logger:  slog.New(slog.DiscardHandler),
			generate: func(string) (primitive.Material, error) {
				fx.down.Store(true)
				return primitive.Material{}, errors.New("the generator is broken")
			},
		})
		fx.lead(0)

		_, _, err := fx.call(1, "CreateKey", "", "{}")
		if err == nil || !strings.Contains(err.Error(), "No leader") {
			t.Errorf("CreateKey returned %v, want an error that no leader responded", err)
		}
	})
}
