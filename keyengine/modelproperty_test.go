package keyengine_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// TestAgainstTheModel applies random requests, replication messages and clock advances to three
// Regions. After each step, the engine and the reference model must agree on the result and on the
// visible keys. Finally, replaying each encoded log must reproduce the same rows.
func TestAgainstTheModel(t *testing.T) {
	sizetest.Slow(t)
	outcomes := map[string]map[string]int{}
	rapid.Check(t, func(rt *rapid.T) {
		regions := []string{"ap-southeast-2", "eu-west-1", "us-east-1"}
		l := &modelRun{w: newFixture(regions...), m: newModel(regions)}
		for _, first := range []string{`{"MultiRegion":true}`, `{"MultiRegion":true,"Origin":"EXTERNAL"}`, `{}`} {
			l.create(rt, first)
		}
		l.setUp(rt)
		for range rapid.IntRange(20, 40).Draw(rt, "steps") {
			l.step(rt, outcomes)
		}
		for _, name := range regions {
			replayBytes(rt, l.w.byRegion[name])
		}
	})
	wanted := map[string][]string{ // outcomes that the generator must cover
		"UpdatePrimaryRegion": {"NotFoundException", "ValidationException"},
		"ReplicateKey":        {"AlreadyExistsException", "UnsupportedOperationException"},
		"ImportKeyMaterial":   {"KMSInvalidStateException", "UnsupportedOperationException"},
		"RotateKeyOnDemand":   {"ConflictException", "KMSInvalidStateException"},
		"settled":             {"hand-off", "rotation", "replica"},
		"due":                 {""},
	}
	for _, op := range modelOperations() {
		wanted[op] = append(wanted[op], "")
	}
	for op, codes := range wanted {
		for _, code := range codes {
			if outcomes[op][code] == 0 && !testing.Short() {
				t.Errorf("%s never had the outcome %q: the generator lacks coverage", op, code)
			}
		}
	}
}

// create creates an initial key in both the engine and the model.
func (run *modelRun) create(t tb, body string) {
	run.w.must(t, "us-east-1", "CreateKey", body)
	c := &modelCall{op: "CreateKey", region: "us-east-1", generatedID: run.w.names[fmt.Sprintf("$k%d", run.w.keys)], body: map[string]any{
		"MultiRegion": body != "{}", "material": run.w.names[fmt.Sprintf("$m%d", run.w.secrets)],
	}}
	if len(body) > len(`{"MultiRegion":true}`) {
		c.body["Origin"] = "EXTERNAL"
	}
	if code := run.m.apply(c); code != "" {
		t.Fatalf("the model: %s", code)
	}
}

// setUp imports key material into $k2 and gives $k1 an alias.
func (run *modelRun) setUp(t tb) {
	body := map[string]any{
		"KeyId": run.w.names["$k2"], "ImportToken": []byte{24}, "EncryptedKeyMaterial": []byte{1}, "ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE",
	}
	run.call(t, &modelCall{op: "ImportKeyMaterial", region: "us-east-1", body: body}, func(string, string) {})
	body = map[string]any{"TargetKeyId": run.w.names["$k1"], "AliasName": "alias/a"}
	run.call(t, &modelCall{op: "CreateAlias", region: "us-east-1", body: body}, func(string, string) {})
}

func (run *modelRun) step(t *rapid.T, outcomes map[string]map[string]int) {
	region := rapid.SampledFrom([]string{"us-east-1", "us-east-1", "eu-west-1", "ap-southeast-2"}).Draw(t, "region")
	count := func(what, outcome string) {
		if outcomes[what] == nil {
			outcomes[what] = map[string]int{}
		}
		outcomes[what][outcome]++
	}
	switch rapid.IntRange(0, 15).Draw(t, "step") {
	case 0:
		run.wait(rapid.SampledFrom([]int64{1_000, 31_000, day, 4 * day, 8 * day, 91 * day}).Draw(t, "wait"))
	case 1:
		run.due(t, region, count)
	case 2, 3:
		run.converge(t, count)
	case 4:
		run.announce(t, region)
	case 5:
		run.managed(t, region)
	case 6, 7:
		run.recipe(t, count)
	default:
		op := rapid.SampledFrom(modelOperations()).Draw(t, "op")
		if op == "CreateKey" && run.w.keys >= 8 {
			return
		}
		run.call(t, run.generate(t, op, region), count)
	}
	run.compare(t)
}

func (run *modelRun) wait(d int64) { run.w.now, run.m.now = run.w.now+d, run.m.now+d }

// call runs a request against the engine and the model and compares the results.
func (run *modelRun) call(t tb, c *modelCall, count func(string, string)) {
	reply, events, err := run.w.call(run.w.byRegion[c.region], account, c.op, asJSON(t, c.body))
	switch c.op {
	case "CreateKey":
		c.generatedID = run.w.names[fmt.Sprintf("$k%d", run.w.keys)]
	case "CreateGrant":
		if created, ok := reply.(*kmsapi.CreateGrantResponse); ok && err == nil {
			c.generatedID = *created.GrantId
		}
	}
	c.body["material"] = run.w.names[fmt.Sprintf("$m%d", run.w.secrets)]
	want := run.m.apply(c)
	if got := outcomeOf(err); got != want {
		t.Fatalf("%s in %s %v: %q, the model says %q (%v)", c.op, c.region, c.body, got, want, err)
	}
	if err != nil && len(events) > 0 {
		t.Fatalf("%s: refused with %d events", c.op, len(events))
	}
	if created, ok := reply.(*kmsapi.CreateGrantResponse); ok && err == nil {
		k, _ := run.m.find(c.region, c.text("KeyId"))
		if _, there := k.grants[*created.GrantId]; !there {
			t.Fatalf("CreateGrant %v created %s, but the model treated it as a duplicate", c.body, *created.GrantId)
		}
	}
	count(c.op, want)
}

// due runs a Region's scheduled work in the engine and the model and compares the results.
func (run *modelRun) due(t tb, region string, count func(string, string)) {
	s := run.w.byRegion[region]
	waiting := slices.Collect(s.view().Due(run.w.time(s)))
	for _, id := range slices.Sorted(maps.Keys(run.m.keys[region])) {
		ref := keyengine.Ref{Account: account, KeyID: id}
		material := run.w.newMaterial(s)
		d, err := run.w.decide(s, "", keyengine.RunDue{Ref: ref, Material: material})
		if err != nil {
			t.Fatalf("due: %v", err)
		}
		did := run.m.due(region, run.m.keys[region][id], material.ID.String())
		if did != (len(d.Events) > 0) || did && !slices.Contains(waiting, ref) {
			t.Fatalf("due in %s: %s has %d events, is in the index: %t, the model has work: %t", region, id, len(d.Events), slices.Contains(waiting, ref), did)
		}
		if did {
			count("due", "")
		}
	}
}

// converge delivers all pending replication messages in the engine and the model.
func (run *modelRun) converge(t tb, count func(string, string)) {
	run.w.converge(t)
	for i := range run.w.keys {
		id := run.w.names[fmt.Sprintf("$k%d", i+1)]
		region, p := run.m.primaryOf(id)
		var before modelKey
		if p != nil {
			before = *p
		}
		run.m.converge(id)
		after, p := run.m.primaryOf(id)
		switch {
		case p == nil:
		case after != region:
			count("settled", "hand-off")
		case p.current != before.current:
			count("settled", "rotation")
		case len(p.members) < len(before.members):
			count("settled", "gone")
		case len(p.reports) > len(before.reports) || p.multi && len(p.members) > 1:
			count("settled", "replica")
		}
	}
}

// announce delivers the key records of new replicas to a Region without their key material.
func (run *modelRun) announce(t tb, region string) {
	for i := range run.w.keys {
		id := run.w.names[fmt.Sprintf("$k%d", i+1)]
		from, p := run.m.primaryOf(id)
		if p == nil || from == region || !slices.Contains(p.members, region) || run.m.keys[region][id] != nil || run.m.deletedReplicas[region+" "+id] {
			continue
		}
		if _, err := run.w.sendRecord(run.w.byRegion[from], run.w.byRegion[region], keyengine.Ref{Account: account, KeyID: id}, false); err != nil {
			t.Fatalf("announce: %v", err)
		}
		run.m.announce(p, region)
	}
}

// managed creates the Region's AWS managed key for S3, unless it exists.
func (run *modelRun) managed(t tb, region string) {
	if run.m.aliases[region]["alias/aws/s3"] != nil {
		return
	}
	if _, err := run.w.createManaged(run.w.byRegion[region], "alias/aws/s3"); err != nil {
		t.Fatalf("managed: %v", err)
	}
	run.m.createManaged(region, run.w.names[fmt.Sprintf("$k%d", run.w.keys)], run.w.names[fmt.Sprintf("$m%d", run.w.secrets)])
}

// compare checks that the engine and the model show clients the same state in every Region.
func (run *modelRun) compare(t tb) {
	for _, name := range run.w.regions() {
		if got, want := showEngine(t, run.w, run.w.byRegion[name]), run.m.show(name); got != want {
			t.Fatalf("%s: callers see\n%s\nthe model says\n%s", name, got, want)
		}
	}
}

// replayBytes encodes, decodes and replays a Region's events, and checks that they reproduce its
// rows.
func replayBytes(t tb, r *testRegion) {
	replayed := new(rows.Memory)
	for _, e := range r.log {
		back, err := codec.Decode(codec.Encode(e))
		if err != nil {
			t.Fatal(err)
		}
		keyengine.Evolve(replayed, r.place, back)
	}
	if got, want := dump(replayed), dump(r.rows); got != want {
		t.Fatalf("%s: replay differs:\n%s\nfrom:\n%s", r.place.Region, got, want)
	}
}

// TestModelCoversEveryMutation checks that the randomized tests exercise every mutating KMS
// operation.
func TestModelCoversEveryMutation(t *testing.T) {
	keyStores := []string{
		"ConnectCustomKeyStore", "CreateCustomKeyStore", "DeleteCustomKeyStore", "DescribeCustomKeyStores", "DisconnectCustomKeyStore", "UpdateCustomKeyStore",
	}
	for op := range kmsapi.Operations() {
		if slices.Contains(keyStores, op.Name) { // covered by testdata/scenarios/customstore.txt
			continue
		}
		w := newFixture("us-east-1")
		at := w.byRegion["us-east-1"]
		w.must(t, "us-east-1", "CreateKey", `{}`)
		w.grant(at)
		in := op.New()
		if err := in.UnmarshalJSON([]byte(w.expand(body(op.Name)))); err != nil {
			t.Fatal(err)
		}
		_, changes := w.command(at, op.Name, in)
		if op.Mutating() && !changes {
			t.Errorf("%s is a write, but fixture.command has no case for it", op.Name)
		}
		if known := slices.Contains(modelOperations(), op.Name); changes != known {
			t.Errorf("%s changes something: %t, the model knows it: %t", op.Name, changes, known)
		}
		if changes != slices.Contains(mutations(), op.Name) {
			t.Errorf("%s is a mutation: %t, which disagrees with mutations()", op.Name, changes)
		}
		if changes || op.Name == "GenerateRandom" {
			continue
		}
		if _, _, err := w.call(at, account, op.Name, w.expand(body(op.Name))); codeOf(err) == "" && err != nil {
			t.Errorf("%s is neither a read nor a mutation of these tests: %v", op.Name, err)
		}
	}
}
