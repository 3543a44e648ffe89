package chaos

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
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
		for _, class := range []Class{Local, Doomed} { // the classes of single-Region keys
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
	for _, s := range r.keys.shared[Mobile][:permanentKeys] { // the probes' keys, which are never replaced
		if err := r.encryptEverywhere(ctx, c, s); err != nil {
			return err
		}
	}
	for { // retry, since leadership may change just after startup
		if err := r.canary.Seed(ctx, r.c.Client()); err == nil || ctx.Err() != nil {
			return err
		}
		sleep(ctx, time.Second)
	}
}

// encryptEverywhere retries Encrypt with the slot's key in each Region until it succeeds, and saves
// the ciphertexts for the Decrypt availability probes.
func (r *run) encryptEverywhere(ctx context.Context, c *client, s *slot) error {
	for _, region := range r.c.File.Names() {
		for {
			in := &kms.EncryptInput{KeyId: &s.key.ID, Plaintext: []byte("from " + region)}
			out, err := c.sdk[caller{s.account, region}].Encrypt(ctx, in)
			if err == nil {
				r.blobs = append(r.blobs, out.CiphertextBlob)
				break
			}
			if ctx.Err() != nil {
				return fmt.Errorf("key %s did not become usable in %s: %w", s.key.ID, region, err)
			}
			sleep(ctx, 50*time.Millisecond)
		}
	}
	return nil
}
