package scenario

import (
	"context"
	"io"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// Steps returns the number of top-level steps in the scenario.
func (s *Scenario) Steps() int { return len(s.steps) }

// Stage exposes the runner's state after a partial run.
type Stage struct{ r *runner }

// RunTo runs only the given number of top-level steps of a scenario.
func RunTo(ctx context.Context, s *Scenario, b world.Backend, steps int) (*Stage, Report) {
	part := *s
	part.steps = s.steps[:steps]
	r, report := run(ctx, &part, b, io.Discard, noAudience{}, Options{})
	return &Stage{r}, report
}

// Ciphertexts returns the variable names of the saved ciphertexts encrypted under a key.
func (s *Stage) Ciphertexts(keyID string) (names []string) {
	for name, c := range s.r.invariantCiphers {
		if c.key.ID == keyID {
			names = append(names, name)
		}
	}
	return names
}

// Decrypt decrypts a saved ciphertext in a Region. It describes the failure, or returns "" on
// success.
func (s *Stage) Decrypt(ctx context.Context, name, region string) (string, error) {
	return s.r.invariantCiphers[name].decrypt(ctx, s.r.backend, region)
}

// Pending describes the replication that any Region waits for, of all keys that the scenario has saved.
func (s *Stage) Pending(ctx context.Context) (lines []string) {
	for _, k := range s.r.keys {
		for _, region := range s.r.backend.Regions() {
			lines = append(lines, s.r.pending(ctx, region, k.id)...)
		}
	}
	return lines
}
