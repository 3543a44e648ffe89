package chaos

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/internal/wake"
)

// prepare does the setup of a chaos run that might never succeed once faults begin:
//
//  1. It creates a key for each slot of the workload's key pool.
//  2. It waits until the keys with which the run probes Decrypt availability are usable in every Region.
//  3. It stores the canaries: known secrets that a checker later searches for, to detect leaks.
func (r *run) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	const defaultConsistency, clientNumber = "", 0
	c := r.factory.newClient("maker", defaultConsistency, clientNumber, r.keys)
	failures := &firstFailures{client: c, failed: map[string]bool{}}
	c.generator.Send = failures.send
	if err := r.createInitialKeys(ctx, c); err != nil {
		return failures.explain(err)
	}
	// Leadership may change just after startup.
	return retrySetup(ctx, time.Second, func() error { return r.canary.Seed(ctx, r.c.Client()) })
}

func (r *run) createInitialKeys(ctx context.Context, c *client) error {
	regions := r.c.File.Names()
	created := 0
	fill := func(s *slot, class Class, region string) error {
		created++
		description := "made first " + strconv.Itoa(created)
		s.setKey(c.createKey(ctx, s, region, description))
		if s.key == nil {
			return fmt.Errorf("could not create a %s key in %s", class, region)
		}
		return nil
	}
	for _, region := range regions {
		for _, class := range []Class{SingleRegion, Deletable} {
			for _, s := range r.keys.regions[region][class] {
				if err := fill(s, class, region); err != nil {
					return err
				}
			}
		}
	}
	for _, class := range classes { // multi-Region keys, with their primaries spread over the Regions
		for i, s := range r.keys.shared[class] {
			if err := fill(s, class, regions[i%len(regions)]); err != nil {
				return err
			}
		}
	}
	for _, s := range r.keys.shared[MovingPrimary][:permanentKeys] { // the probes' keys, which are never replaced
		if err := r.encryptEverywhere(ctx, c, s); err != nil {
			return err
		}
	}
	return nil
}

// encryptEverywhere retries Encrypt with the slot's key in each Region until it succeeds, and saves
// the ciphertexts for the Decrypt availability probes.
func (r *run) encryptEverywhere(ctx context.Context, c *client, s *slot) error {
	for _, region := range r.c.File.Names() {
		err := retrySetup(ctx, 50*time.Millisecond, func() error {
			in := &kms.EncryptInput{KeyId: &s.key.ID, Plaintext: []byte("from " + region)}
			out, err := c.sdk[caller{s.account, region}].Encrypt(ctx, in)
			if err == nil {
				r.blobs = append(r.blobs, out.CiphertextBlob)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("key %s did not become usable in %s: %w", s.key.ID, region, err)
		}
	}
	return nil
}

// retrySetup calls try until it succeeds or ctx is done. It then returns the error of the last complete attempt, if
// there was one. An attempt that ctx cuts short reaches no node, and so can report that a Region has no leader.
func retrySetup(ctx context.Context, pause time.Duration, try func() error) error {
	deadline, hasDeadline := ctx.Deadline()
	var last error
	for {
		err := try()
		if err == nil {
			return nil
		}
		expired := hasDeadline && !time.Now().Before(deadline) // a dial can notice that before ctx does
		if expired || ctx.Err() != nil {
			return cmp.Or(last, fmt.Errorf("the first attempt was cut short: %w", err))
		}
		last = err
		wake.Sleep(ctx, pause)
	}
}

// firstFailures keeps a client's first error of each operation. The request generator ignores errors, so a failed
// ReplicateKey would otherwise show only as a replica that is not found.
type firstFailures struct {
	client *client
	failed map[string]bool // by operation
	texts  []string
}

func (f *firstFailures) send(ctx context.Context, request requestgen.Request) requestgen.Response {
	response := f.client.send(ctx, request)
	if !response.OK && !f.failed[request.Operation] {
		f.failed[request.Operation] = true
		f.texts = append(f.texts, fmt.Sprintf("%s: %v", request.Region, response.Err))
	}
	return response
}

// explain puts the failures before err, which they have probably caused.
func (f *firstFailures) explain(err error) error {
	if len(f.texts) == 0 {
		return err
	}
	return fmt.Errorf("%s; %w", strings.Join(f.texts, "; "), err)
}

// A setupError means that the load could not begin, so that the run has no result.
type setupError struct {
	error
	report *Report
}

func (e *setupError) Unwrap() error { return e.error }

// SetupReport returns the requests of the setup, unchecked, for the evidence that the command line keeps.
func (e *setupError) SetupReport() *Report { return e.report }
