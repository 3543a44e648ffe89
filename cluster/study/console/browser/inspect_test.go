//go:build browser

package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// markup is user text that would add an element if the page parsed it as HTML.
const markup = `<img id="injected" src="x">`

func TestInspectorFollowsReplicateKey(t *testing.T) {
	p := openInspector(t, 1, east, west)
	key := p.createKey()
	p.followReplicateKey(key)
	p.storedState(key)

	p.visit("key?key="+key, "alias/orders")
	p.fill(`#operation [name=operation]`, "ScheduleKeyDeletion")
	p.submit(`#operation button.strong`)
	p.waitText("#response", `"KeyState": "PendingReplicaDeletion"`)
}

func TestInspectorShowsFaults(t *testing.T) {
	p := openInspector(t, 1, east, west)
	key := p.createKey()
	p.pendingMessages(key)
	p.faultRulesAndDenial(key)
}

func TestInspectorShowsElection(t *testing.T) {
	openInspector(t, 3, east).election()
}

// openInspector starts a cluster with the given number of nodes per Region, and follows the
// console's link to the inspector.
func openInspector(t *testing.T, nodes int, regions ...string) inspector {
	t.Helper()
	w, _ := startCluster(t, nodes, regions...)
	p := inspector{open(t, w.Address()+"/_meridian/", 1440, 900)}
	p.click(`nav a[href="#/requests"]`)
	p.do("open the inspector", chromedp.WaitVisible(`#inspect #view`, chromedp.ByQuery))
	return p
}

func (ins inspector) createKey() string {
	var created struct{ KeyMetadata struct{ KeyID string } }
	ins.kms("CreateKey", map[string]any{"MultiRegion": true, "Description": markup}, &created)
	return created.KeyMetadata.KeyID
}

// inspector is a browser tab that shows the inspector.
type inspector struct{ *page }

// post sends a request to the console API from the page.
func (ins inspector) post(route string, body any) json.RawMessage {
	ins.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		ins.Fatal(err)
	}
	return json.RawMessage(value[string](ins.page, fmt.Sprintf(
		`import('/_meridian/console/inspect/api.js').then((api) => api.send('POST', %q, %s)).then(JSON.stringify)`, route, text,
	)))
}

// kms sends a KMS request to the first Region and decodes the response into out, unless it is nil.
func (ins inspector) kms(operation string, in map[string]any, out any) {
	ins.Helper()
	exchange := struct {
		Status int
		Answer string
		Output any
	}{Output: out}
	if err := json.Unmarshal(ins.post("try", map[string]any{"region": east, "call": operation, "input": in}), &exchange); err != nil {
		ins.Fatal(err)
	}
	if exchange.Status >= http.StatusInternalServerError {
		ins.Fatalf("%s failed:\n%s", operation, exchange.Answer)
	}
}

// follow activates, by keyboard, the first link below selector whose text contains text, and waits
// for the heading of the next view.
func (ins inspector) follow(selector, text, heading string) {
	ins.Helper()
	ins.until("focus the link "+text, fmt.Sprintf(
		`(() => { const a = [...document.querySelectorAll(%q)].find((a) => a.textContent.includes(%q)); a?.focus(); return a === document.activeElement; })()`, selector+" a", text,
	))
	ins.press(kb.Enter)
	ins.waitText("h1", heading)
}

// visit opens a view by its URL.
func (ins inspector) visit(route, heading string) {
	ins.Helper()
	value[string](ins.page, fmt.Sprintf("location.hash = %q", "#/"+route))
	ins.waitText("h1", heading)
}

// fill sets a form control as if the user had changed it.
func (ins inspector) fill(selector, text string) {
	ins.Helper()
	ins.until("fill "+selector, fmt.Sprintf(
		`(() => { const e = document.querySelector(%q); if (!e) return false; e.value = %q; return e.dispatchEvent(new Event('change')); })()`, selector, text,
	))
}

// submit activates a button by keyboard.
func (ins inspector) submit(selector string) {
	ins.Helper()
	ins.do("focus "+selector, chromedp.WaitEnabled(selector, chromedp.ByQuery), chromedp.Focus(selector, chromedp.ByQuery))
	ins.press(kb.Enter)
}

// check waits until the view shows all texts, and then audits it at phone and desktop width.
func (ins inspector) check(name string, texts ...string) {
	ins.Helper()
	for _, text := range texts {
		ins.waitText("#view", text)
	}
	ins.audit(name)
}

// followReplicateKey follows one ReplicateKey by links alone: from the request, through the Raft
// commit and the NATS message, to the replica's stored state.
func (ins inspector) followReplicateKey(key string) {
	ins.follow("nav", "Keys", "Keys")
	ins.check("keys", key)
	ins.follow("#view", key, "Key mrk-")
	ins.fill(`#operation [name=operation]`, "ReplicateKey")
	ins.submit(`#operation button.strong`)
	ins.waitText("#response", `"KeyState": "Creating"`)
	ins.follow("nav", "Requests", "Requests")
	ins.follow("#view", "ReplicateKey", "Request ")
	ins.check("1-request", east+"/1", "arn:aws:iam::000000000000:root", "ReplicaAdded 1.1 +"+west, "ReplicaCompleted Enabled")
	ins.follow("#view tbody", east+" entry", "of "+east)
	ins.check("2-commit", "ReplicaAdded", ", index ")
	ins.follow("#view .effect", "record 1.1", "Message record 1.1")
	ins.check("3-message", "mr.v1."+west+".rec."+east, "delivered")
	ins.follow("#view tbody", west+" entry", "of "+west)
	ins.waitText("#view", "ReplicaCreated 1.1")
	ins.follow("#view", "Stored state after this record", "as of entry")
	ins.waitRegion(west, "Creating")
	ins.follow("main", "Show the current state", "Key mrk-")
	ins.waitRegion(west, "Enabled")
	ins.check("4-replica", "REPLICA", `"Sid": "Enable IAM User Permissions"`)
}

// regionText evaluates to all that the key's view shows of one Region.
func regionText(region string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('#view [data-region~=%q]')].map((e) => e.textContent).join()`, region)
}

func (ins inspector) waitRegion(region, text string) {
	ins.Helper()
	ins.until(fmt.Sprintf("%s shows %q", region, text), fmt.Sprintf("%s.includes(%q)", regionText(region), text))
}

// storedState checks that the open key view follows changes, and that an earlier record omits them.
func (ins inspector) storedState(key string) {
	ins.kms("CreateAlias", map[string]any{"AliasName": "alias/orders", "TargetKeyId": key}, nil)
	ins.kms("TagResource", map[string]any{"KeyId": key, "Tags": []any{map[string]string{"TagKey": "team", "TagValue": "billing"}}}, nil)
	ins.kms("CreateGrant", map[string]any{"KeyId": key, "Name": "reader", "GranteePrincipal": "arn:aws:iam::000000000000:root", "Operations": []string{"Decrypt"}}, nil)
	for _, text := range []string{"alias/orders", "team=billing", `"Name": "reader"`, markup} {
		ins.waitRegion(east, text)
	}
	if value[bool](ins.page, `Boolean(document.getElementById('injected'))`) {
		ins.Error("the key's description was parsed as HTML")
	}
	ins.visit("events?key="+key, "Event log")
	ins.check("brief-events", "CreateGrant", "ReplicateKey to "+west, "replica is Creating", "← "+east)
	if rows := value[int](ins.page, `document.querySelectorAll('#view tbody tr').length`); rows != 7 {
		ins.Errorf("the event log opens with %d rows, want five requests and two states of the replica", rows)
	}
	ins.follow("main", "Show all events", "Event log")
	ins.check("events", "CreateGrant", "GrantCreated", "FamilyCreated")
	ins.follow("main", "Show only requests", "Event log")
	ins.follow("#view tbody tr:last-child", "state", "as of entry")
	ins.waitRegion(west, "does not exist")
	if card := value[string](ins.page, regionText(east)); strings.Contains(card, "reader") {
		ins.Errorf("the key's first record shows a later grant: %s", card)
	}
}

// pendingMessages checks that a key record is pending during a partition, that its attempts are
// dropped, and that it is delivered afterwards.
func (ins inspector) pendingMessages(key string) {
	ins.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	ins.visit("events?show=all", "Event log")
	ins.waitText("#view", "RecordAccepted 1.2")
	ins.post("act", map[string]any{"do": "partition", "at": []string{east, west}})
	ins.kms("EnableKeyRotation", map[string]any{"KeyId": key}, nil)
	ins.visit("messages?state=pending", "Replication messages")
	ins.waitText("#view tbody", "record 1.3")
	ins.visit("messages?state=dropped", "Replication messages")
	ins.waitText("#view tbody", "record 1.3, attempt 1")
	ins.visit("messages", "Replication messages")
	ins.check("partition", "pending, ", "lost in transit", "Injected network faults: partition")
	ins.visit("messages?state=pending", "Replication messages")
	ins.post("act", map[string]any{"do": "heal", "at": []string{}})
	ins.waitText("#view", "No messages.")
	ins.visit("messages?"+url.Values{"key": {key}, "state": {"delivered"}}.Encode(), "Replication messages")
	ins.waitText("#view", "record 1.3")
}

func (ins inspector) faultRulesAndDenial(key string) {
	ins.follow("nav", "Requests", "Requests")
	ins.submit(`#add-rule summary`)
	const fields = `[...document.querySelectorAll('#rule :is([name=error], [name=latency], [name=mode])')].map((e) => e.name).join()`
	ins.fill(`#rule [name=effect]`, "latency")
	ins.until("only the delay is asked for", fields+` === 'latency'`)
	ins.fill(`#rule [name=effect]`, "throttle")
	ins.until("no other effect's field is shown", fields+` === ''`)
	ins.fill(`#rule [name=operation]`, "Encrypt")
	ins.submit(`#rule button`)
	ins.waitText("#injected-faults", "throttle on Encrypt")
	encrypt := map[string]any{"KeyId": key, "Plaintext": "c2VjcmV0IHRleHQ="}
	ins.kms("Encrypt", encrypt, nil)
	ins.waitText(`[aria-label=requests] tbody tr [data-label="Injected fault"]`, "throttle")
	ins.check("requests", "ThrottlingException")
	ins.follow(`[aria-label=requests]`, "ThrottlingException", "Request ")
	ins.waitText("#cause", "Fault rule r1 (throttle) throttled the request")
	ins.check("throttled", "operation: Encrypt")
	ins.submit(`#cause button`)
	ins.waitText("#cause", "The rule has since been removed.")

	ins.follow("nav", "Requests", "Requests")
	ins.submit(`[aria-label=requests] tbody tr .again`)
	ins.waitText("#injected-faults", "throttle on Encrypt in us-east-1")
	ins.kms("Encrypt", encrypt, nil)
	ins.waitText(`[aria-label=requests] tbody tr`, "throttle (rule r2)")

	ins.kms("DisableKey", map[string]any{"KeyId": key}, nil)
	ins.kms("Encrypt", encrypt, nil)
	ins.follow(`[aria-label=requests]`, "DisabledException", "Request ")
	ins.waitText("#cause", "was Disabled in us-east-1")
	ins.kms("EnableKey", map[string]any{"KeyId": key}, nil)

	ins.post("inspect/api/rules", map[string]any{"effect": "stale-read", "after": "EnableKey", "count": 1})
	ins.kms("Encrypt", encrypt, nil)
	ins.follow("nav", "Requests", "Requests")
	ins.follow(`[aria-label=requests] tbody tr:first-child`, "DisabledException", "Request ")
	ins.waitText("#cause", "Fault rule r3 (stale-read) served the request from an earlier state")
	ins.follow("nav", "Requests", "Requests")

	ins.kms("PutKeyPolicy", map[string]any{"KeyId": key, "Policy": `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::000000000000:root"}, "Action": "kms:*", "Resource": "*"},
		{"Sid": "NoEncrypt", "Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"}]}`}, nil)
	ins.kms("Encrypt", encrypt, nil)
	ins.waitText(`[aria-label=requests] tbody tr`, "AccessDeniedException")
	ins.follow(`[aria-label=requests]`, "Encrypt", "Request ")
	ins.waitText("#authorization", "NoEncrypt")
	ins.check("denial", "Denied (explicit-deny)")
	if text := value[string](ins.page, "document.body.textContent"); strings.Contains(text, "c2VjcmV0") || strings.Contains(text, "secret text") {
		ins.Error("the request view shows plaintext")
	}
	ins.follow("nav", "Overview", "")
	ins.waitText(".history", "Encrypt in us-east-1 failed with AccessDeniedException")
}

// election kills a leader and waits for another node to lead in a higher term.
func (ins inspector) election() {
	ins.visit("nodes?region="+east, "Raft nodes of "+east)
	ins.submit("#node-table summary")
	const leaderTerm = `Number(document.querySelector('#view tr:has([data-label=Role] b) [data-label=Term]')?.textContent ?? 0)`
	ins.until("a leader is shown", leaderTerm+" > 0")
	ins.until("the commit index is shown", `Number(document.querySelector('[data-label="Commit index"]').textContent) > 0`)
	term := value[int](ins.page, leaderTerm)
	ins.submit(`[aria-label="Kill leader of ` + east + `"]`)
	ins.waitText("#view", "stopped")
	ins.until("another leader is elected", fmt.Sprintf("%s > %d", leaderTerm, term))
	ins.check("election")
	ins.post("act", map[string]any{"do": "partition", "at": []string{east + "/1", east}})
	ins.waitText("#view tbody tr:first-child", "isolated")
	ins.check("isolated", "partitioned from "+east+"/1")
}
