package clients_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A regionalProperty is something that a multi-Region key has in each Region on its own.
type regionalProperty struct {
	name  string // as a violation has it
	write string
	input input // without the key
	read  string
	// copyTo changes one response to show the property as another does.
	copyTo func(to *history.Response, from history.Response)
}

func copyAll(to *history.Response, from history.Response) { *to = from }

var regionalProperties = []regionalProperty{
	{
		"grant", "CreateGrant",
		input{"GranteePrincipal": rootOf(accounts[1]), "Operations": []string{"Encrypt"}},
		"ListGrants", copyAll,
	},
	{"alias", "CreateAlias", input{"AliasName": "alias/a"}, "ListAliases", copyAll},
	{"tag", "TagResource", input{"Tags": []input{{"TagKey": "a", "TagValue": "b"}}}, "ListResourceTags", copyAll},
	{
		"policy", "PutKeyPolicy",
		input{"Policy": `{"Statement":[{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}]}`},
		"GetKeyPolicy", copyAll,
	},
	{
		"description", "UpdateKeyDescription",
		input{"Description": "own"},
		"DescribeKey",
		func(to *history.Response, from history.Response) { to.Description = from.Description },
	},
	{
		"Disabled", "DisableKey",
		input{},
		"DescribeKey",
		func(to *history.Response, from history.Response) { to.State = from.State },
	},
}

func (p regionalProperty) set(s server, region, key string) {
	in := input{"KeyId": key}
	if p.write == "CreateAlias" {
		in = input{"TargetKeyId": key}
	}
	maps.Copy(in, p.input)
	s.ok(region, p.write, in)
	s.converge()
}

func (p regionalProperty) get(s server, region, key string) {
	s.ok(region, p.read, input{"KeyId": key})
}

// repeatFirstRead makes the last request show the property as its first read did.
func (p regionalProperty) repeatFirstRead(h *history.History) {
	first := slices.IndexFunc(h.Entries, func(e history.Entry) bool { return e.Operation == p.read })
	p.copyTo(&h.Entries[len(h.Entries)-1].Response, h.Entries[first].Response)
}

func (s server) createReplicated() (key string) {
	key, _ = s.create(input{"MultiRegion": true})
	s.replicate(key)
	return key
}

func (s server) deleteReplica(key string) {
	s.ok(west, "ScheduleKeyDeletion", input{"KeyId": key, "PendingWindowInDays": 7})
	s.advance(8 * day)
	s.converge()
}

// TestRegionalPropertiesStayInTheirRegion edits the last read of a property to repeat the first.
func TestRegionalPropertiesStayInTheirRegion(t *testing.T) {
	sizetest.Slow(t)
	travels := func(from, to string) func(regionalProperty, server) {
		return func(p regionalProperty, s server) {
			key := s.createReplicated()
			p.set(s, from, key)
			p.get(s, from, key)
			p.get(s, to, key)
		}
	}
	isLost := func(region string) func(regionalProperty, server) {
		return func(p regionalProperty, s server) {
			key := s.createReplicated()
			p.get(s, region, key)
			p.set(s, region, key)
			s.ok(east, "UpdatePrimaryRegion", input{"KeyId": key, "PrimaryRegion": west})
			s.converge()
			p.get(s, region, key)
		}
	}
	defects := map[string]struct {
		use          func(regionalProperty, server)
		needsEnabled bool
	}{
		"reaches the replica":        {use: travels(east, west)},
		"reaches the primary":        {use: travels(west, east)},
		"is lost by the old primary": {use: isLost(east), needsEnabled: true},
		"is lost by the new primary": {use: isLost(west), needsEnabled: true},
		"is inherited": {needsEnabled: true, use: func(p regionalProperty, s server) {
			key, _ := s.create(input{"MultiRegion": true})
			p.set(s, east, key)
			p.get(s, east, key)
			s.replicate(key)
			p.get(s, west, key)
		}},
		"outlives its replica": {use: func(p regionalProperty, s server) {
			key := s.createReplicated()
			p.set(s, west, key)
			p.get(s, west, key)
			s.deleteReplica(key)
			s.replicate(key)
			p.get(s, west, key)
		}},
	}

	cases := map[string]editedCase{}
	for name, defect := range defects {
		for _, p := range regionalProperties {
			if defect.needsEnabled && p.write == "DisableKey" {
				continue
			}
			use := func(s server) { defect.use(p, s) }
			cases[p.name+" "+name] = editedCase{use, p.repeatFirstRead, `linearizable +VIOLATED.*\n.*` + p.name}
		}
	}
	runEdited(t, setup{}, cases)
}

// Without a response to ReplicateKey, only a read of the missing key shows when the old replica ended.
func TestGrantsAndAliasesEndWithTheirKey(t *testing.T) {
	loseResponse := editAt(2, func(e *history.Entry) { e.Outcome, e.Response = history.Unknown, history.Response{} })
	cases := map[string]editedCase{}
	for _, p := range regionalProperties[:2] {
		use := func(s server) {
			key := s.createReplicated()
			p.set(s, west, key)
			p.get(s, west, key)
			s.deleteReplica(key)
			s.want(kmsapi.NotFoundException, west, "DescribeKey", input{"KeyId": key})
			s.replicate(key)
			p.get(s, west, key)
		}
		cases[p.name] = editedCase{use, both(loseResponse, p.repeatFirstRead), `linearizable +VIOLATED.*\n.*` + p.name}
	}
	runEdited(t, setup{}, cases)
}
