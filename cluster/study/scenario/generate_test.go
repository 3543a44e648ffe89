package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// A generator writes a random scenario with questions. Its scenarios leave nothing to chance on real nodes: they name
// nodes by role, never ask who won an election, and use the gateway only if every node that it may pick agrees.
//
// No scenario pauses a node, because real nodes in virtual time share a process.
type generator struct {
	*rand.Rand
	lines []string
}

const (
	us = "us-east-1"
	eu = "eu-west-1"
	ap = "ap-southeast-2"
)

// generate returns the scenario of a seed. Odd seeds ask about the nodes of a Region, and even ones about Regions.
func generate(seed int) string {
	g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
	g.add(fmt.Sprintf("title Seed %d", seed))
	if seed%2 == 1 {
		g.askAboutNodes()
	} else {
		g.askAboutRegions()
	}
	return strings.Join(g.lines, "\n") + "\n"
}

func (g *generator) add(lines ...string) { g.lines = append(g.lines, lines...) }

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) createKey(fields string) {
	g.add("in us-east-1 CreateKey"+fields, "save $k = KeyId")
	g.add("in us-east-1 Encrypt KeyId=$k Plaintext=text:hello", "save $c = CiphertextBlob")
}

// An outage is a fault and the step that ends it.
type outage struct {
	steps  []string
	repair string
}

func newOutage(repair string, steps ...string) outage { return outage{steps, repair} }

func (o outage) has(word string) bool { return strings.Contains(strings.Join(o.steps, " "), word) }

func (g *generator) askAboutNodes() {
	nodes := pick(g, 3, 3, 3, 5)
	g.add("regions us-east-1", fmt.Sprintf("nodes %d", nodes))
	g.createKey("")
	for range 1 + g.IntN(2) {
		g.add("save $l = us-east-1/leader", "save $f = us-east-1/follower", pick(g, "wait 2s", "wait 6s"))
		g.askAboutNode(us, "$l", "$f")

		o := g.nodeOutage(nodes)
		if nodes == 5 && g.chance(30) {
			o = splitOutage()
		}
		g.add(o.steps...)
		g.askDuringNodeOutage(o)

		g.add(o.repair)
		if g.chance(40) {
			g.askAboutNode("$l", "$f")
		}
		for i := range nodes {
			g.add(fmt.Sprintf("wait until us-east-1/%d answers", i+1))
		}
		g.add("wait 3s")
		for range 2 {
			g.askAboutNode(us, "$l", "$f")
		}
	}
}

// nodeOutage returns a fault of the leader $l, the follower $f, or more nodes.
func (g *generator) nodeOutage(nodes int) outage {
	const startAll = "start us-east-1"
	node := pick(g, "$l", "$f")
	killFollowers := slices.Repeat([]string{"kill us-east-1/follower"}, nodes/2)
	return pick(
		g,
		newOutage(startAll, pick(g, "kill ", "stop ", "restart ")+node),
		newOutage("heal", "isolate $l"),
		newOutage("heal", "isolate $f"),
		newOutage("heal", "isolate "+node+" --for "+pick(g, "2s", "7s")),
		newOutage("heal", "partition $l $f"),
		newOutage("heal", pick(g, "partition $l -> $f", "partition $f -> $l")),
		newOutage(startAll, "kill us-east-1/majority"),
		newOutage(startAll, append(killFollowers, "kill us-east-1/follower")...),
		newOutage(startAll, "kill us-east-1", "start "+node),
		newOutage("heal\n"+startAll, append(killFollowers, "isolate $l")...),
		newOutage("heal\n"+startAll, "isolate $f", "in $l DisableKey KeyId=$k", "kill $l"),
	)
}

// splitOutage separates two of five nodes, $l and $f, from the others. The leader may be on either side.
func splitOutage() outage {
	o := newOutage("heal", "save $l = us-east-1/1", "save $f = us-east-1/2")
	for _, minority := range []string{"$l", "$f"} {
		for _, majority := range []string{"3", "4", "5"} {
			o.steps = append(o.steps, "partition "+minority+" us-east-1/"+majority)
		}
	}
	o.steps = append(o.steps, "wait 3s")
	return o
}

func (g *generator) askDuringNodeOutage(o outage) {
	places := []string{"$l", "$f"}
	if !o.has("isolate") && !o.has("partition") { // otherwise the gateway may pick a node that is cut off
		places = append(places, us)
	}
	for i := range 3 + g.IntN(4) {
		if g.chance(25) || (i == 0 && g.chance(30)) {
			wait := pick(g, "wait 1s", "wait 3s", "wait 3s", "wait 8s")
			g.add(wait)
			if wait != "wait 1s" && !o.has("--for") {
				places = []string{"$l", "$f", us, us + "/leader"}
			}
		}
		if g.chance(10) {
			g.add("ask us-east-1/leader is leader")
			continue
		}
		g.askAboutNode(places...)
	}
}

// askAboutNode sends a write, or a read at any consistency level, to one of the places.
func (g *generator) askAboutNode(places ...string) {
	place := pick(g, places...)
	level := pick(g, "", "", "", " with eventual", " with eventual", " with eventual", " with session", " with strong",
		" with bounded=2000", " with bounded=10000", " with bounded=60000")
	write := pick(g, "DisableKey KeyId=$k", "DisableKey KeyId=$k", "EnableKey KeyId=$k", "CreateKey",
		fmt.Sprintf("UpdateKeyDescription KeyId=$k Description=line%d", len(g.lines)),
		fmt.Sprintf("CreateAlias AliasName=alias/line%d TargetKeyId=$k", len(g.lines)))
	g.add("ask " + pick(
		g,
		"in "+place+" "+write,
		"in "+place+" "+write,
		"in "+place+" DescribeKey KeyId=$k"+level,
		"in "+place+" DescribeKey KeyId=$k"+level,
		"in "+place+" "+pick(g, "ListAliases KeyId=$k", "ListKeys")+level,
		"in "+place+" Decrypt CiphertextBlob=$c"+level,
		"in "+place+" Encrypt KeyId=$k Plaintext=text:hello"+pick(g, level, level, " with flapping"),
		pick(g, "$c decrypts in "+place, place+" $k is Enabled", place+" answers"),
	))
}

func (g *generator) askAboutRegions() {
	nodes := pick(g, 1, 1, 1, 1, 1, 1, 1, 3)
	g.add(fmt.Sprintf("nodes %d", nodes))
	g.createKey(" MultiRegion=true")
	for _, region := range pick(g, nil, []string{eu}, []string{eu}, []string{eu, ap}) {
		g.add("in us-east-1 ReplicateKey KeyId=$k ReplicaRegion="+region, "wait until converged")
	}
	for range 1 + g.IntN(2) {
		if g.chance(25) {
			g.changeKey()
		}
		o := g.regionOutage()
		if nodes > 1 && g.chance(70) {
			region := pick(g, us, eu)
			o = newOutage("start "+region, "kill "+region+pick(g, "/leader", "/majority"), "wait 3s")
		}
		g.add(o.steps...)
		for range 1 + g.IntN(2) {
			g.changeKey()
			if g.chance(50) {
				// No sum is near 30 s, where the repair would race with the timeout of a handoff.
				g.add(pick(g, "wait 2s", "wait 2s", "wait 11s", "wait 11s", "wait 40s"))
			}
			g.readKey()
			g.readKey()
		}

		g.add(o.repair)
		if g.chance(25) && !o.has("delay") { // a question would race with the messages that heal releases
			g.readKey()
		}
		g.add("wait until converged within 2m")
		if g.chance(15) {
			g.add("clock advance 8d", "wait until converged within 2m")
		}
		g.readKey()
		g.readKey()
	}
}

func (g *generator) regionOutage() outage {
	region := pick(g, us, eu)
	return pick(
		g,
		newOutage("heal"), // no fault
		newOutage("start "+region, pick(g, "kill ", "kill ", "stop ", "restart ")+region),
		newOutage("heal", "isolate "+region),
		newOutage("heal", "partition us-east-1 eu-west-1"),
		newOutage("heal", pick(g, "partition us-east-1 -> eu-west-1", "partition eu-west-1 -> us-east-1")),
		newOutage("heal", pick(g, "partition us-east-1 eu-west-1 --for 5s", "flap us-east-1 eu-west-1 2", "wipe-broker")),
		newOutage("heal", pick(g, "drop us-east-1 eu-west-1 1", "duplicate us-east-1 eu-west-1 1")),
		pick(
			g,
			newOutage("heal", "delay us-east-1 eu-west-1 200ms"),
			newOutage("heal", "delay us-east-1 eu-west-1 2s"),
			newOutage("heal", "delay us-east-1 ap-southeast-2 400ms",
				"ask in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2", "wait 3s"),
		),
		newOutage("sync resume "+region, "sync pause "+region),
		newOutage("lag instant", "lag all 10s"),
	)
}

func (g *generator) changeKey() {
	region := pick(g, us, eu)
	g.add("ask in " + pick(
		g,
		"us-east-1 ReplicateKey KeyId=$k ReplicaRegion="+pick(g, eu, ap),
		"us-east-1 ReplicateKey KeyId=$k ReplicaRegion="+pick(g, eu, ap),
		"us-east-1 UpdatePrimaryRegion KeyId=$k PrimaryRegion=eu-west-1",
		region+" UpdatePrimaryRegion KeyId=$k PrimaryRegion="+pick(g, us, eu, ap),
		"us-east-1 RotateKeyOnDemand KeyId=$k",
		region+" RotateKeyOnDemand KeyId=$k",
		region+" "+pick(g, "DisableKey", "EnableKey", "EnableKeyRotation")+" KeyId=$k",
		region+" "+pick(g, "ScheduleKeyDeletion KeyId=$k PendingWindowInDays=7", "CancelKeyDeletion KeyId=$k"),
	))
	if g.chance(10) {
		g.add("ask again")
	}
}

func (g *generator) readKey() {
	region := pick(g, us, us, eu, eu, ap)
	g.add("ask " + pick(
		g,
		"in "+region+" DescribeKey KeyId=$k",
		"in "+region+" DescribeKey KeyId=$k",
		"in "+region+" "+pick(g, "ListKeyRotations", "GetKeyRotationStatus")+" KeyId=$k",
		"$c decrypts in "+region,
		pick(g, region+" $k rotations 1", region+" $k is PRIMARY"),
		pick(g, "converged", "converged", "eu-west-1 is behind us-east-1 in $k",
			"eu-west-1 has caught up with us-east-1 in $k", "losing us-east-1 costs nothing of $k"),
	))
}
