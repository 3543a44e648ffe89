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

func (p inspector) createKey() string {
	var created struct{ KeyMetadata struct{ KeyID string } }
	p.kms("CreateKey", map[string]any{"MultiRegion": true, "Description": markup}, &created)
	return created.KeyMetadata.KeyID
}

// inspector is a browser tab that shows the inspector.
type inspector struct{ *page }

// post sends a request to the console API from the page.
func (p inspector) post(route string, body any) json.RawMessage {
	p.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		p.Fatal(err)
	}
	return json.RawMessage(value[string](p.page, fmt.Sprintf(
		`import('/_meridian/console/inspect/api.js').then((api) => api.send('POST', %q, %s)).then(JSON.stringify)`, route, text,
	)))
}

// kms sends a KMS request to the first Region and decodes the response into out, unless it is nil.
func (p inspector) kms(operation string, in map[string]any, out any) {
	p.Helper()
	exchange := struct {
		Status int
		Answer string
		Output any
	}{Output: out}
	if err := json.Unmarshal(p.post("try", map[string]any{"region": east, "call": operation, "input": in}), &exchange); err != nil {
		p.Fatal(err)
	}
	if exchange.Status >= http.StatusInternalServerError {
		p.Fatalf("%s failed:\n%s", operation, exchange.Answer)
	}
}

// follow activates, by keyboard, the first link below selector whose text contains text, and waits
// for the heading of the next view.
func (p inspector) follow(selector, text, heading string) {
	p.Helper()
	p.until("focus the link "+text, fmt.Sprintf(
		`(() => { const a = [...document.querySelectorAll(%q)].find((a) => a.textContent.includes(%q)); a?.focus(); return a === document.activeElement; })()`, selector+" a", text,
	))
	p.press(kb.Enter)
	p.waitText("h1", heading)
}

// visit opens a view by its URL.
func (p inspector) visit(route, heading string) {
	p.Helper()
	value[string](p.page, fmt.Sprintf("location.hash = %q", "#/"+route))
	p.waitText("h1", heading)
}

// fill sets a form control as if the user had changed it.
func (p inspector) fill(selector, text string) {
	p.Helper()
	p.until("fill "+selector, fmt.Sprintf(
		`(() => { const e = document.querySelector(%q); if (!e) return false; e.value = %q; return e.dispatchEvent(new Event('change')); })()`, selector, text,
	))
}

// submit activates a button by keyboard.
func (p inspector) submit(selector string) {
	p.Helper()
	p.do("focus "+selector, chromedp.WaitEnabled(selector, chromedp.ByQuery), chromedp.Focus(selector, chromedp.ByQuery))
	p.press(kb.Enter)
}

// check waits until the view shows all texts, and then audits it at phone and desktop width.
func (p inspector) check(name string, texts ...string) {
	p.Helper()
	for _, text := range texts {
		p.waitText("#view", text)
	}
	p.audit(name)
}

// followReplicateKey follows one ReplicateKey by links alone: from the request, through the Raft
// commit and the NATS message, to the replica's stored state.
func (p inspector) followReplicateKey(key string) {
	p.follow("nav", "Keys", "Keys")
	p.check("keys", key)
	p.follow("#view", key, "Key mrk-")
	p.fill(`#operation [name=operation]`, "ReplicateKey")
	p.submit(`#operation button.strong`)
	p.waitText("#response", `"KeyState": "Creating"`)
	p.follow("nav", "Requests", "Requests")
	p.follow("#view", "ReplicateKey", "Request ")
	p.check("1-request", east+"/1", "arn:aws:iam::000000000000:root", "ReplicaAdded 1.1 +"+west, "ReplicaCompleted Enabled")
	p.follow("#view tbody", east+" entry", "of "+east)
	p.check("2-commit", "ReplicaAdded", ", index ")
	p.follow("#view .effect", "record 1.1", "Message record 1.1")
	p.check("3-message", "mr.v1."+west+".rec."+east, "delivered")
	p.follow("#view tbody", west+" entry", "of "+west)
	p.waitText("#view", "ReplicaCreated 1.1")
	p.follow("#view", "Stored state after this record", "as of entry")
	p.waitRegion(west, "Creating")
	p.follow("main", "Show the current state", "Key mrk-")
	p.waitRegion(west, "Enabled")
	p.check("4-replica", "REPLICA", `"Sid": "Enable IAM User Permissions"`)
}

// regionText evaluates to all that the key's view shows of one Region.
func regionText(region string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('#view [data-region~=%q]')].map((e) => e.textContent).join()`, region)
}

func (p inspector) waitRegion(region, text string) {
	p.Helper()
	p.until(fmt.Sprintf("%s shows %q", region, text), fmt.Sprintf("%s.includes(%q)", regionText(region), text))
}

// storedState checks that the open key view follows changes, and that an earlier record omits them.
func (p inspector) storedState(key string) {
	p.kms("CreateAlias", map[string]any{"AliasName": "alias/orders", "TargetKeyId": key}, nil)
	p.kms("TagResource", map[string]any{"KeyId": key, "Tags": []any{map[string]string{"TagKey": "team", "TagValue": "billing"}}}, nil)
	p.kms("CreateGrant", map[string]any{"KeyId": key, "Name": "reader", "GranteePrincipal": "arn:aws:iam::000000000000:root", "Operations": []string{"Decrypt"}}, nil)
	for _, text := range []string{"alias/orders", "team=billing", `"Name": "reader"`, markup} {
		p.waitRegion(east, text)
	}
	if value[bool](p.page, `Boolean(document.getElementById('injected'))`) {
		p.Error("the key's description was parsed as HTML")
	}
	p.visit("events?key="+key, "Event log")
	p.check("brief-events", "CreateGrant", "ReplicateKey to "+west, "replica is Creating", "← "+east)
	if rows := value[int](p.page, `document.querySelectorAll('#view tbody tr').length`); rows != 7 {
		p.Errorf("the event log opens with %d rows, want five requests and two states of the replica", rows)
	}
	p.follow("main", "Show all events", "Event log")
	p.check("events", "CreateGrant", "GrantCreated", "FamilyCreated")
	p.follow("main", "Show only requests", "Event log")
	p.follow("#view tbody tr:last-child", "state", "as of entry")
	p.waitRegion(west, "does not exist")
	if card := value[string](p.page, regionText(east)); strings.Contains(card, "reader") {
		p.Errorf("the key's first record shows a later grant: %s", card)
	}
}

// pendingMessages checks that a key record is pending during a partition, that its attempts are
// dropped, and that it is delivered afterwards.
func (p inspector) pendingMessages(key string) {
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	p.visit("events?show=all", "Event log")
	p.waitText("#view", "RecordAccepted 1.2")
	p.post("act", map[string]any{"do": "partition", "at": []string{east, west}})
	p.kms("EnableKeyRotation", map[string]any{"KeyId": key}, nil)
	p.visit("messages?state=pending", "Replication messages")
	p.waitText("#view tbody", "record 1.3")
	p.visit("messages?state=dropped", "Replication messages")
	p.waitText("#view tbody", "record 1.3, attempt 1")
	p.visit("messages", "Replication messages")
	p.check("partition", "pending, ", "lost in transit", "Injected network faults: partition")
	p.visit("messages?state=pending", "Replication messages")
	p.post("act", map[string]any{"do": "heal", "at": []string{}})
	p.waitText("#view", "No messages.")
	p.visit("messages?"+url.Values{"key": {key}, "state": {"delivered"}}.Encode(), "Replication messages")
	p.waitText("#view", "record 1.3")
}

func (p inspector) faultRulesAndDenial(key string) {
	p.follow("nav", "Requests", "Requests")
	p.submit(`#add-rule summary`)
	const fields = `[...document.querySelectorAll('#rule :is([name=error], [name=latency], [name=mode])')].map((e) => e.name).join()`
	p.fill(`#rule [name=effect]`, "latency")
	p.until("only the delay is asked for", fields+` === 'latency'`)
	p.fill(`#rule [name=effect]`, "throttle")
	p.until("no other effect's field is shown", fields+` === ''`)
	p.fill(`#rule [name=operation]`, "Encrypt")
	p.submit(`#rule button`)
	p.waitText("#injected-faults", "throttle on Encrypt")
	encrypt := map[string]any{"KeyId": key, "Plaintext": "c2VjcmV0IHRleHQ="}
	p.kms("Encrypt", encrypt, nil)
	p.waitText(`[aria-label=requests] tbody tr [data-label="Injected fault"]`, "throttle")
	p.check("requests", "ThrottlingException")
	p.follow(`[aria-label=requests]`, "ThrottlingException", "Request ")
	p.waitText("#cause", "Fault rule r1 (throttle) throttled the request")
	p.check("throttled", "operation: Encrypt")
	p.submit(`#cause button`)
	p.waitText("#cause", "The rule has since been removed.")

	p.follow("nav", "Requests", "Requests")
	p.submit(`[aria-label=requests] tbody tr .again`)
	p.waitText("#injected-faults", "throttle on Encrypt in us-east-1")
	p.kms("Encrypt", encrypt, nil)
	p.waitText(`[aria-label=requests] tbody tr`, "throttle (rule r2)")

	p.kms("DisableKey", map[string]any{"KeyId": key}, nil)
	p.kms("Encrypt", encrypt, nil)
	p.follow(`[aria-label=requests]`, "DisabledException", "Request ")
	p.waitText("#cause", "was Disabled in us-east-1")
	p.kms("EnableKey", map[string]any{"KeyId": key}, nil)

	p.post("inspect/api/rules", map[string]any{"effect": "stale-read", "after": "EnableKey", "count": 1})
	p.kms("Encrypt", encrypt, nil)
	p.follow("nav", "Requests", "Requests")
	p.follow(`[aria-label=requests] tbody tr:first-child`, "DisabledException", "Request ")
	p.waitText("#cause", "Fault rule r3 (stale-read) served the request from an earlier state")
	p.follow("nav", "Requests", "Requests")

	p.kms("PutKeyPolicy", map[string]any{"KeyId": key, "Policy": `{"Version": "2012-10-17", "Statement": [
		{"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::000000000000:root"}, "Action": "kms:*", "Resource": "*"},
		{"Sid": "NoEncrypt", "Effect": "Deny", "Principal": "*", "Action": "kms:Encrypt", "Resource": "*"}]}`}, nil)
	p.kms("Encrypt", encrypt, nil)
	p.waitText(`[aria-label=requests] tbody tr`, "AccessDeniedException")
	p.follow(`[aria-label=requests]`, "Encrypt", "Request ")
	p.waitText("#authorization", "NoEncrypt")
	p.check("denial", "Denied (explicit-deny)")
	if text := value[string](p.page, "document.body.textContent"); strings.Contains(text, "c2VjcmV0") || strings.Contains(text, "secret text") {
		p.Error("the request view shows plaintext")
	}
	p.follow("nav", "Overview", "")
	p.waitText(".history", "Encrypt in us-east-1 failed with AccessDeniedException")
}

// election kills a leader and waits for another node to lead in a higher term.
func (p inspector) election() {
	p.visit("nodes?region="+east, "Raft nodes of "+east)
	p.submit("#node-table summary")
	const leaderTerm = `Number(document.querySelector('#view tr:has([data-label=Role] b) [data-label=Term]')?.textContent ?? 0)`
	p.until("a leader is shown", leaderTerm+" > 0")
	p.until("the commit index is shown", `Number(document.querySelector('[data-label="Commit index"]').textContent) > 0`)
	term := value[int](p.page, leaderTerm)
	p.submit(`[aria-label="Kill leader of ` + east + `"]`)
	p.waitText("#view", "stopped")
	p.until("another leader is elected", fmt.Sprintf("%s > %d", leaderTerm, term))
	p.check("election")
	p.post("act", map[string]any{"do": "partition", "at": []string{east + "/1", east}})
	p.waitText("#view tbody tr:first-child", "isolated")
	p.check("isolated", "partitioned from "+east+"/1")
}
