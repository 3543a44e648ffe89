package region_test

import (
	"fmt"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// With one of three nodes lagging, flapping reads of a new key alternate between found and not
// found, in an order determined by the seed.
func TestFlapping(t *testing.T) {
	order := func(level string) (shown string) {
		fx := newFixture(t)
		fx.lead(0)
		fx.group.PauseApply(2)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		body := fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId)
		fx.do(1, "DescribeKey", body, nil) // wait for node 2 to catch up
		for range 40 {
			_, _, err := fx.callAt(0, "DescribeKey", level, body)
			switch {
			case err == nil:
				shown += "+"
			case code(err) == kmsapi.NotFoundException:
				shown += "-"
			default:
				t.Fatal(err)
			}
		}
		fx.nodes[0].SetNeighbours(region.Neighbours{Voters: 3}) // leaves no other node to forward to
		for range 10 {
			if _, _, err := fx.callAt(0, "DescribeKey", level, body); err != nil {
				t.Fatalf("without neighbours: %v", err)
			}
		}
		fx.nodes[0].SetNeighbours(region.Neighbours{Voters: 3, Others: fx.nodes[0].OtherNodes, OtherVoters: fx.nodes[0].OtherNodes})
		fx.down.Store(true) // forwarding fails, so the leader serves every read itself
		for range 10 {
			if _, _, err := fx.callAt(0, "DescribeKey", level, body); err != nil {
				t.Fatalf("with the network down: %v", err)
			}
		}
		fx.down.Store(false)
		return shown
	}
	a, again, other := order("flapping=7"), order("flapping=7"), order("flapping=8")
	if a != again {
		t.Errorf("the same seed gave\n%s and\n%s", a, again)
	}
	if a == other {
		t.Errorf("a different seed gave the same sequence %s", a)
	}
	for _, s := range []string{a, other} {
		behind := 0
		for _, c := range s {
			if c == '-' {
				behind++
			}
		}
		if behind < 5 || behind > 25 {
			t.Errorf("of 40 reads %d came from the node that is behind: %s", behind, s)
		}
	}
}

// If the randomly chosen node has not applied the grant token's grant, the receiving node serves
// the read.
func TestFlappingHonorsGrantTokens(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	key, body := newGrantRequest(t, fx)
	fx.do(2, "DescribeKey", input("KeyId", key), nil)
	fx.group.PauseApply(2)
	var grant kmsapi.CreateGrantResponse
	fx.do(0, "CreateGrant", body, &grant)
	for range 20 {
		if _, _, err := fx.callAt(0, "DescribeKey", "flapping=7", fmt.Sprintf(`{"KeyId":%q,"GrantTokens":[%q]}`, key, *grant.GrantToken)); err != nil {
			t.Fatal(err)
		}
	}
}
