//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// A kmsAPI sends a request to the Regions that a page shows.
type kmsAPI func(p *page, call world.Call) world.Response

// clusterAPI sends requests to a cluster, past the console.
func clusterAPI(be *live.Backend) kmsAPI {
	return func(p *page, call world.Call) world.Response {
		call.Agent = world.ProbeAgent
		response, err := be.Call(p.Context(), call)
		if err != nil {
			p.Fatal(err)
		}
		return response
	}
}

// siteAPI sends requests to the Regions that run in the page.
func siteAPI(p *page, call world.Call) world.Response {
	try, _ := json.Marshal(map[string]any{
		"region": call.Region, "account": call.Account, "call": call.Operation, "input": call.Input,
	})
	exchange := value[struct {
		Status int
		Output json.RawMessage
	}](p, fmt.Sprintf(`import(new URL('acts.js', location)).then((m) => m.ask('try', %s))
		.catch((e) => /^no node of/.test(e.message) ? { status: 503 } : Promise.reject(e))`, try))
	return world.ParseResponse(exchange.Status, exchange.Output)
}

// drawnKey is what the overview shows of one of a lesson's keys.
type drawnKey struct {
	ID, Name, Account string
	Cells             map[string]string // by Region; empty if the key has no row
}

// drawnKeys evaluates to a [drawnKey] for each key of the lesson.
const drawnKeys = `(state.lesson.keys ?? []).map((id) => ({
	id, name: state.lesson.names[id], account: state.keys.rows.find((r) => r.key === id)?.account,
	cells: Object.fromEntries([...document.querySelectorAll('.cell')].filter((e) => e.dataset.key === id).map((e) => [
		e.dataset.cell.split(' ')[0], e.querySelector(':scope > span, .bead > span')?.textContent ?? '',
	])),
}))`

// A cellChecker compares the cells of the overview with the responses to DescribeKey.
type cellChecker struct {
	*page
	api      kmsAPI
	existed  map[[2]string]bool // by key ID and Region, as of the last response
	compared int
}

// check fails unless each cell comes to agree with the API. The page follows the cluster with a delay.
func (c *cellChecker) check(step string) {
	c.Helper()
	deadline := time.Now().Add(waitTimeout)
	for {
		wrong := c.wrongCells()
		if len(wrong) == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.screenshot("wrong-cells")
			c.Fatalf("%s:\n%s", step, strings.Join(wrong, "\n"))
		}
		value[bool](c.page, `new Promise((done) => setTimeout(done, 200, true))`)
	}
}

func (c *cellChecker) wrongCells() (wrong []string) {
	regions := value[[]string](c.page, `state.status.regions.map((r) => r.region)`)
	down := map[string]bool{} // a request to such a Region takes seconds to fail
	for _, key := range value[[]drawnKey](c.page, drawnKeys) {
		responses := map[string]world.Response{}
		for _, region := range regions {
			responses[region] = world.Response{Code: world.Unavailable}
			if !down[region] {
				input := fmt.Appendf(nil, `{"KeyId": %q}`, key.ID)
				call := world.Call{Region: region, Account: key.Account, Operation: "DescribeKey", Input: input}
				responses[region] = c.api(c.page, call)
			}
			down[region] = unavailable(responses[region])
		}
		for _, region := range regions {
			c.compared++
			if got := key.Cells[region]; !c.agrees(got, key.ID, region, responses) {
				r := responses[region]
				wrong = append(wrong, fmt.Sprintf("%s in %s is drawn as %q, but DescribeKey returns %s%s",
					key.Name, region, got, r.Code, r.Output))
			}
		}
	}
	return wrong
}

// agrees reports whether a cell's text is true, given each Region's response for its key.
func (c *cellChecker) agrees(cell, key, region string, responses map[string]world.Response) bool {
	response, at := responses[region], [2]string{key, region}
	switch {
	case response.Code == "":
		c.existed[at] = true
		return strings.TrimSuffix(cell, ", stale") == parseKey(response).words()
	case response.Code == "NotFoundException":
		c.existed[at] = false
		for _, other := range responses {
			if parseKey(other).lists(region) && cell == "not replicated yet" {
				return true
			}
		}
		return cell == ""
	case unavailable(response):
		if strings.HasPrefix(cell, "last known: ") {
			return true
		}
		return !c.existed[at] && (cell == "" || cell == "unknown")
	}
	return false
}

func unavailable(r world.Response) bool {
	return r.Code == world.Unavailable || r.Code == "KMSInternalException"
}

// describedKey is the part of a response to DescribeKey that a cell shows.
type describedKey struct {
	KeyState                 string
	MultiRegionConfiguration struct {
		MultiRegionKeyType string
		ReplicaKeys        []struct{ Region string }
	}
}

func parseKey(r world.Response) describedKey {
	var out struct{ KeyMetadata describedKey }
	_ = json.Unmarshal(r.Output, &out) // a failed request has no output
	return out.KeyMetadata
}

func (k describedKey) lists(region string) bool {
	return slices.Contains(k.MultiRegionConfiguration.ReplicaKeys, struct{ Region string }{region})
}

func (k describedKey) words() string {
	role := strings.ToLower(k.MultiRegionConfiguration.MultiRegionKeyType)
	if role == "" {
		role = "single-Region"
	}
	if k.KeyState == "Enabled" {
		return role
	}
	return role + ", " + k.KeyState
}
