package clients_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestRejectedCiphertextAfterTakeover(t *testing.T) {
	sizetest.Slow(t)
	create := func(s server) (key string) {
		key, _ = s.create(input{"MultiRegion": true})
		s.replicate(key)
		return key
	}
	encrypt := func(s server, key string) (decrypt input) {
		blob := s.encrypt("", key)
		time.Sleep(time.Second)
		return input{"CiphertextBlob": blob}
	}
	// diverge returns a ciphertext whose material only east has.
	diverge := func(s server, key string) (decrypt input) {
		s.splitBrain(key)
		s.ok(east, "RotateKeyOnDemand", input{"KeyId": key})
		return encrypt(s, key)
	}
	rejoin := func(s server) {
		kmstest.OK(s.t, s.Heal(s.t.Context(), "", ""))
		time.Sleep(time.Second)
		kmstest.OK(s.t, s.sweepWithin(time.Minute))
	}
	deleteInEast := func(s server, key string) {
		s.ok(east, "ScheduleKeyDeletion", input{"KeyId": key})
		s.advance(32 * day)
	}

	const invalid = kmsapi.InvalidCiphertextException
	const violation, waiting = "rejected a valid ciphertext", "1 unjudged: after a takeover, a Region may lack"
	runEdited(t, setup{}, map[string]editedCase{
		"before convergence": {func(s server) {
			s.want(invalid, west, "Decrypt", diverge(s, create(s)))
		}, nil, waiting},
		"after convergence": {func(s server) {
			decrypt := diverge(s, create(s))
			rejoin(s)
			s.ok(west, "Decrypt", decrypt)
		}, failLast(invalid), violation},
		"a takeover after convergence": {func(s server) {
			key := create(s)
			rejoin(s)
			time.Sleep(time.Second)
			s.want(invalid, west, "Decrypt", diverge(s, key))
		}, nil, waiting},
		"the only copy was deleted": {func(s server) {
			key := create(s)
			decrypt := diverge(s, key)
			deleteInEast(s, key)
			rejoin(s)
			s.want(invalid, west, "Decrypt", decrypt)
		}, nil, "1 unjudged: a takeover may have erased"},
		"the material is older than the takeover": {func(s server) {
			key := create(s)
			decrypt := encrypt(s, key)
			s.splitBrain(key)
			deleteInEast(s, key)
			rejoin(s)
			s.ok(west, "Decrypt", decrypt)
		}, failLast(invalid), violation},
		"a response shows that the material survived": {func(s server) {
			key := create(s)
			decrypt := diverge(s, key)
			rejoin(s)
			s.ok(east, "Decrypt", decrypt)
			deleteInEast(s, key)
			s.ok(west, "Decrypt", decrypt)
		}, failLast(invalid), violation},
	})
}
