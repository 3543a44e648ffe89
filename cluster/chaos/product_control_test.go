package chaos_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// route is an operation of the control API's OpenAPI document.
type route struct {
	ID         string `json:"operationId"`
	Parameters []struct{ Name, In string }
	Responses  map[string]any
	Body       struct {
		Content map[string]struct{ Schema schema }
	} `json:"requestBody"`

	method, path string
	body         schema
}

type schema struct {
	Ref        string `json:"$ref"`
	Type       string
	Enum       []any
	ReadOnly   bool
	Required   []string
	Properties map[string]schema
}

// loadRoutes returns every route of the control API, sorted by ID.
func loadRoutes(t *testing.T) (routes []route) {
	text, err := os.ReadFile("../operate/controlapi/openapi.json")
	kmstest.OK(t, err)
	var document struct {
		Paths      map[string]map[string]route
		Components struct{ Schemas map[string]schema }
	}
	kmstest.OK(t, json.Unmarshal(text, &document))
	for pattern, methods := range document.Paths {
		for method, rt := range methods {
			rt.method = strings.ToUpper(method)
			rt.path = pattern
			rt.body = document.Components.Schemas[path.Base(rt.Body.Content["application/json"].Schema.Ref)]
			routes = append(routes, rt)
		}
	}
	slices.SortFunc(routes, func(a, b route) int { return cmp.Compare(a.ID, b.ID) })
	return routes
}

func findRoute(routes []route, id string) route {
	return routes[slices.IndexFunc(routes, func(rt route) bool { return rt.ID == id })]
}

// An input says how to generate a parameter or a field of a request body.
type input struct {
	chance float64 // that an optional input is present
	when   string  // "field=a,b" includes the input only if field has one of these values; "field=" if it is absent
	values []any
}

func values(v ...any) []any { return v }

// inputs describes the inputs by "route.name", or by name for all routes. Any other input gets a value
// of its type. The generator replaces $region, $place (a Region or node) and $account. $key, $rule
// and $fault are replaced when the request is sent.
var inputs = map[string]input{
	"region":      {chance: 0.6, values: values("$region")},
	"regions":     {chance: 0.5, values: values("$region", "$region,$region")},
	"account":     {chance: 0.4, values: values("$account")},
	"key":         {chance: 0.2, values: values("$key")},
	"operation":   {chance: 0.3, values: values("Decrypt", "DescribeKey", "CreateKey", "Encrypt,Decrypt", "ReplicateKey")},
	"for":         {chance: 0.2, values: values("500ms", "3s")},
	"mode":        {chance: 0.5, values: values("fail", "refuse", "refuse", "hang")},
	"nodes":       {values: values(values("$place"), values("$place"), values("$place", "$place"))},
	"a":           {values: values("$place")},
	"b":           {values: values("$place")},
	"kind":        {values: values("partition", "delay", "drop", "duplicate")},
	"by":          {values: values("1s", "1h", "8d", "366d")},
	"window":      {values: values("0s", "2s", "1m")},
	"timeout":     {chance: 1, values: values("1s", "3s")},
	"all":         {chance: 0.5, values: values(true)},
	"between":     {chance: 0.3, when: "all=", values: values(values("$place", "$place"))},
	"rates":       {chance: 0.7, values: values(map[string]any{"symmetric": 1}, map[string]any{"DescribeKey": 0.5})},
	"principal":   {values: values("arn:aws:iam::$account:root")},
	"action":      {values: values("kms:Decrypt", "kms:CreateKey")},
	"name":        {chance: 1, values: values("$key", "alias/none")},
	"after":       {chance: 0.3, values: values(0, 5)},
	"follow":      {chance: 0.2, values: values(true)},
	"failed":      {chance: 0.2, values: values(true)},
	"from":        {chance: 0.2, values: values(1, 1000)},
	"seq":         {chance: 0.2, values: values(1, 5, 1000)},
	"at":          {chance: 0.1, values: values(946684801000)},
	"fixed-ids":   {chance: 0.2, values: values("search")},
	"fixed-clock": {chance: 0.1, values: values("2031-02-03")},

	"addPartition.regions":        {values: values(values("$region", "$region"))},
	"addNetworkFault.latency":     {chance: 1, when: "kind=delay", values: values("20ms", "400ms")},
	"addNetworkFault.jitter":      {chance: 0.3, when: "kind=delay", values: values("10ms")},
	"addNetworkFault.probability": {chance: 1, when: "kind=drop,duplicate", values: values(0.2, 0.9)},
	"addRule.after":               {chance: 0.3, when: "effect=stale-read", values: values("RotateKeyOnDemand", "ReplicateKey")},
	"addRule.attempts":            {chance: 0.1, values: values("one", "all")},
	"addRule.caller":              {chance: 0.1, values: values("arn:aws:iam::$account:root")},
	"addRule.error":               {chance: 0.5, when: "effect=error", values: values("ServiceUnavailable", "DisabledException")},
	"addRule.latency":             {chance: 1, when: "effect=latency", values: values("200ms", "1500ms")},
	"addRule.message":             {chance: 0.2, when: "effect=error,throttle", values: values("injected")},
	"addRule.mode":                {chance: 0.5, when: "effect=outage", values: values("fail", "refuse", "hang")},
	"addRule.probability":         {chance: 0.2, values: values(0.5)},
	"explain.key":                 {chance: 0.8, values: values("$key")},
	"getKeyState.id":              {chance: 1, values: values("$key")},
	"getRule.id":                  {values: values("$rule")},
	"listCalls.operation":         {chance: 0.3, values: values("Decrypt")},
	"removeFault.id":              {values: values("$fault")},
	"getRemovedRule.id":           {values: values("$rule")},
	"removeRule.id":               {values: values("$rule")},
	"setLag.profile":              {chance: 0.3, values: values("aws-like", "adversarial", "instant")},
	"setLag.latency":              {chance: 1, when: "profile=", values: values("300ms", "2s", "1h")},
	"setLag.class":                {chance: 0.3, when: "profile=", values: values("creation", "material", "status")},
	"setLag.from":                 {chance: 0.3, when: "profile=", values: values("$region")},
	"setLag.to":                   {chance: 0.3, when: "profile=", values: values("$region")},
	"setLag.both":                 {chance: 0.3, when: "profile=", values: values(true)},
	"setThrottle.profile":         {chance: 0.5, values: values("aws", "off")},
}

// inputOf returns the input of a route's parameter or field. known is false if its values are
// arbitrary, so that the server will probably reject them.
func inputOf(rt route, name string, s schema) (in input, known bool) {
	for _, key := range []string{rt.ID + "." + name, name} {
		if in, ok := inputs[key]; ok {
			return in, true
		}
	}
	switch {
	case s.Enum != nil:
		return input{chance: 0.3, values: s.Enum}, true
	case s.Type == "boolean":
		return input{chance: 0.3, values: values(true, false)}, true
	case s.Type == "integer" || s.Type == "number":
		return input{chance: 0.2, values: values(1, 2)}, true
	}
	return input{chance: 0.05, values: invalidValues}, false
}

var invalidValues = values("", "nowhere-1", "-1s", -1, values(), values(""), map[string]any{})

// controlRequest is a request to the control API.
type controlRequest struct {
	route
	target, json string // the path with its query, and the body
	// direct bypasses the gateway, as the CLI does when it cannot reach one. The gateway then learns of
	// the change only from the nodes and the data directory.
	direct bool
}

func (c *controlRequest) String() string {
	text := strings.TrimSpace(c.method + " " + c.target + " " + c.json)
	if c.direct {
		text += " (without the gateway)"
	}
	return text
}

func (g generator) controlRequest(rt route) *controlRequest {
	c := &controlRequest{route: rt, target: rt.path}
	var query []string
	for _, p := range rt.Parameters {
		in, _ := inputOf(rt, p.Name, schema{})
		switch {
		case p.In == "path":
			c.target = strings.Replace(c.target, "{"+p.Name+"}", fmt.Sprint(oneOf(g, in.values...)), 1)
		case g.chance(in.chance):
			query = append(query, p.Name+"="+strings.ReplaceAll(fmt.Sprint(g.value(in)), " ", "+"))
		}
	}
	if len(query) > 0 {
		c.target += "?" + strings.Join(query, "&")
	}
	if len(rt.body.Properties) > 0 {
		body, _ := json.Marshal(g.body(rt)) // maps of plain values always encode
		c.json = string(body)
	}
	c.target = g.expand(c.target)
	c.json = g.expand(c.json)
	c.direct = g.mode.up && rt.ID == "startNodes" && g.chance(0.5)
	return c
}

func (g generator) value(in input) any {
	if g.chance(0.02) {
		return oneOf(g, invalidValues...)
	}
	return oneOf(g, in.values...)
}

func (g generator) body(rt route) map[string]any {
	body := map[string]any{}
	for _, conditional := range []bool{false, true} { // a condition refers to a field of the first pass
		for _, name := range slices.Sorted(maps.Keys(rt.body.Properties)) {
			field := rt.body.Properties[name]
			in, _ := inputOf(rt, name, field)
			if field.ReadOnly || conditional != (in.when != "") {
				continue
			}
			other, allowed, _ := strings.Cut(in.when, "=")
			actual, _ := body[other].(string)
			if body[other] == true || !slices.Contains(strings.Split(allowed, ","), actual) {
				continue
			}
			if slices.Contains(rt.body.Required, name) || g.chance(in.chance) {
				body[name] = g.value(in)
			}
		}
	}
	return body
}

var placeholder = regexp.MustCompile(`\$[a-z]+[0-9]*`)

// expand replaces the placeholders in text. It only numbers those that depend on the run.
func (g generator) expand(text string) string {
	previous := ""
	return placeholder.ReplaceAllStringFunc(text, func(name string) string {
		switch name {
		case "$account":
			return oneOf(g, accounts...)
		case "$region", "$place":
			region := g.region()
			if region == previous && g.mode.nodes == 1 { // most requests need two different ones
				region = g.region()
			}
			previous = region
			if name == "$place" && g.chance(0.2*float64(g.mode.nodes)) {
				return region + "/" + oneOf(g, "leader", strconv.Itoa(1+g.IntN(g.mode.nodes)))
			}
			return region
		}
		return name + strconv.Itoa(g.IntN(keySlots))
	})
}

// resolve replaces $keyN by the key in slot N, and $ruleN and $faultN by one that is active.
func (fx *fixture) resolve(text string) string {
	fx.mu.Lock()
	defer fx.mu.Unlock()
	return placeholder.ReplaceAllStringFunc(text, func(name string) string {
		kind, n := name[:len(name)-1], int(name[len(name)-1]-'0')
		if kind == "$key" {
			if k := fx.keys[n]; k != nil {
				return k.ID
			}
			return "mrk-00000000000000000000000000000000"
		}
		var ids []string
		for _, f := range fx.listed {
			if kind == "$fault" {
				ids = append(ids, f.ID)
			} else if f.Request != nil {
				ids = append(ids, f.Request.ID)
			}
		}
		if len(ids) == 0 {
			return "r1"
		}
		return url.PathEscape(ids[n%len(ids)])
	})
}

const (
	// controlTimeout allows for waiting behind several requests that each reach a timeout of the server.
	controlTimeout = 5 * time.Minute
	followTime     = time.Second // how long a client follows a stream
)

// api sends a request to the control API and checks what holds for every route. The status is 0 if
// the request did not end.
func (fx *fixture) api(method, target, body string) (status int, response []byte) {
	follows := strings.Contains(target, "follow=true")
	timeout := controlTimeout
	if follows {
		timeout = followTime
	}
	ctx, cancel := context.WithTimeout(fx.ctx, timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, fx.url+controlapi.Prefix+target, strings.NewReader(body))
	kmstest.OK(fx.t, err)
	r.Header.Set("Content-Type", "application/json")
	resp, err := fx.server.HTTP.Do(r)
	if err == nil {
		status = resp.StatusCode
		response, err = io.ReadAll(resp.Body)
		resp.Body.Close()
	}
	request := strings.TrimSpace(method + " " + target + " " + body)
	var failure controlapi.Error
	switch {
	case err != nil && follows && ctx.Err() != nil:
	case err != nil:
		fx.violate(alive, "%s did not end: %v", request, err)
		return 0, nil
	case fx.canary.Seen(response):
		fx.violate(checkers, "the response to %s contains a secret", request)
	case status < 300:
	case json.Unmarshal(response, &failure) != nil || failure.Message == "":
		fx.violate(documented, "%s: status %d without an error message: %q", request, status, response)
	case !slices.Contains([]int{400, 404, 409, 504}, status):
		fx.violate(documented, "%s: status %d: %s", request, status, failure.Message)
	}
	return status, response
}

// must sends a request that has to succeed, and decodes the response into out unless that is nil.
func (fx *fixture) must(p property, method, target, body string, out any) bool {
	status, response := fx.api(method, target, body)
	if status == 0 || status >= 300 {
		fx.violate(p, "%s %s %s: status %d: %s", method, target, body, status, response)
		return false
	}
	if out != nil {
		kmstest.OK(fx.t, json.Unmarshal(response, out))
	}
	return true
}

// control takes a step on the control API. alone means that no other client changes the faults.
func (fx *fixture) control(c *controlRequest, alone bool) {
	target, body := fx.resolve(c.target), fx.resolve(c.json)
	if c.direct {
		fx.startDirectly(body)
		return
	}
	wait := fx.beginWait()
	status, response := fx.api(c.method, target, body)
	fx.logf("%s %s %s: %d %.200s", c.method, target, body, status, response)
	fx.noteFaults(c, status, response)
	if status == 0 || status >= 300 {
		return
	}
	fx.stats.count(c.ID)
	if c.Responses[strconv.Itoa(status)] == nil {
		fx.violate(documented, "%v: the OpenAPI document does not list status %d", c, status)
	}
	if alone {
		fx.checkEffect(c, body, response)
	}
	if c.ID == "waitConverged" {
		var in controlapi.Converge
		kmstest.OK(fx.t, json.Unmarshal([]byte(body), &in))
		fx.checkVisible(wait, in.Key)
	}
}

// startDirectly starts the nodes that body names without telling the gateway.
func (fx *fixture) startDirectly(body string) {
	var in controlapi.Nodes
	if json.Unmarshal([]byte(body), &in) != nil {
		return
	}
	for _, target := range in.Nodes {
		names, err := fx.server.Client().Resolve(fx.ctx, target)
		if err == nil {
			err = fx.server.Start(fx.ctx, names...)
		}
		fx.logf("start %s without the gateway: %v", target, err)
	}
}

// TestProductSearchCoversEveryRoute fails if the search could not send a valid request to a route.
func TestProductSearchCoversEveryRoute(t *testing.T) {
	routes := loadRoutes(t)
	planned := map[string]bool{}
	for seed := range uint64(100) {
		for _, s := range newPlan(seed, routes).steps {
			if s.control != nil {
				planned[s.control.ID] = true
			}
		}
	}
	for _, rt := range routes {
		if !planned[rt.ID] {
			t.Errorf("no plan uses %s", rt.ID)
		}
		required := slices.Clone(rt.body.Required)
		for _, p := range rt.Parameters {
			if p.In == "path" {
				required = append(required, p.Name)
			}
		}
		for _, name := range required {
			if _, known := inputOf(rt, name, rt.body.Properties[name]); !known {
				t.Errorf("%s requires %s: add valid values to inputs", rt.ID, name)
			}
		}
	}
}
