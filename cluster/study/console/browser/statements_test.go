//go:build browser

package browser

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/chromedp/chromedp"
)

// The tests in this file check that a view states only what is true.

const (
	nearPartition = `POST /partitions {"regions": ["us-east-1", "eu-west-1"]}`
	unknownKey    = "mrk-00000000000000000000000000000000"
)

// openView starts `meridian serve` with two Regions and those in more, and opens a view in a laptop's window.
func openView(t *testing.T, view string, more ...string) (p inspector, address string) {
	t.Helper()
	address = startServer(t, "serve", more...)
	return inspector{open(t, address+"/_meridian/#"+view, 1280, 800)}, address
}

// expectErrors stops the browser's log of failed requests from failing the test.
func (p *page) expectErrors() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.muted = true
}

func (p *page) text(selector string) string {
	p.Helper()
	return value[string](p, fmt.Sprintf(`document.querySelector(%q).textContent`, selector))
}

// wantNoText fails the test if the selected element contains text.
func (p *page) wantNoText(selector, text string) {
	p.Helper()
	if got := p.text(selector); strings.Contains(got, text) {
		p.Errorf("%s says %q: %s", selector, text, got)
	}
}

func (ins inspector) replicatedKey(address string) string {
	ins.Helper()
	key := ins.createKey()
	ins.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	control(ins.T, address, "POST /converge")
	return key
}

// goToPage plays the open lesson up to a page, counted from 0, and waits until its steps have run.
func (p *page) goToPage(page int) {
	p.Helper()
	for n := 0; ; n++ {
		p.until(fmt.Sprint("page ", n, " has run"), fmt.Sprintf(`state.lesson.at === %d && state.lesson.waits && !state.coming`, n))
		if n == page {
			return
		}
		p.click("#next")
	}
}

func TestHistoryShowsTheMapOfEachEntry(t *testing.T) {
	p, address := openView(t, "/overview")
	p.waitText("#sentence", "All Regions are in sync.")
	for _, step := range [][2]string{
		{nearPartition, "are partitioned"},
		{"POST /heal {}", "in sync"},
		{`POST /nodes/kill {"nodes": ["eu-west-1"]}`, "is unavailable"},
		{`POST /nodes/start {"nodes": ["eu-west-1"]}`, "in sync"},
	} {
		control(t, address, step[0])
		p.waitText("#sentence", step[1])
	}
	for _, entry := range []struct{ text, shows string }{
		{"is partitioned", "cut"},
		{"is healed", ""},
		{"is unavailable", "dark"},
	} {
		p.follow(".history ol", entry.text, entry.text)
		p.until("the map of "+entry.text+" is drawn", `!document.querySelector('#stage.unknown')`)
		const marks = `[...document.querySelectorAll('.map .cut, .regions .dark')].map((e) => e.classList[0]).join()`
		p.until(fmt.Sprintf("%q shows %q", entry.text, entry.shows), fmt.Sprintf("%s === %q", marks, entry.shows))
		p.screenshot(entry.text)
		p.wantNoText(".records", west+"  "+west)
		p.press("n")
		p.waitText("#sentence", "in sync")
	}
}

func TestSlowMotionNamesItsRegions(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west}, 3)
	p := inspector{open(t, address+"/_meridian/#/nodes?region="+west, 1280, 800)}

	p.click("#play .slow input")
	p.waitText("#notice", "Slow motion: on")
	p.follow("nav", "Raft", "Raft nodes")
	p.waitText("#logs", east)
	if value[bool](p.page, `document.querySelector('#play .slow input').checked`) {
		t.Error("slow motion is ticked, although us-east-1 is not slow")
	}
	p.waitText("#play .slow", "(on in eu-west-1)")
	p.submit(`#logs button.entry[tabindex]`)
	p.waitText("#logs .selection", "Close")
	p.screenshot("slow")
	p.click("#play .slow input")
	p.until("the description is closed", `!document.querySelector('#logs .selection').textContent`)
	p.until("both Regions are slow", `document.querySelector('#play .slow').textContent === ' Slow motion'`)
	p.waitText("#notice", "Slow motion: on")
}

// openThreeNodes starts `meridian up` with three nodes in each of two Regions, and opens the Overview.
func openThreeNodes(t *testing.T) (p inspector, address string) {
	t.Helper()
	address, _ = startBinary(t, "up", []string{east, west}, 3)
	p = inspector{open(t, address+"/_meridian/#/overview", 1280, 800)}
	p.waitText("#sentence", "in sync")
	return p, address
}

func TestDeadNodesAreCountedByRegion(t *testing.T) {
	p, address := openThreeNodes(t)
	control(t, address, `POST /nodes/kill {"nodes": ["us-east-1/follower", "eu-west-1/follower"]}`)
	p.waitText("#sentence", "1 node in us-east-1 and 1 node in eu-west-1 are down.")
	p.audit("down")

	p.expectErrors()
	p.load(address + "/_meridian/?story=an-entry-is-overwritten")
	p.waitText("#tell", "is stopped, and the scenario needs it")
	p.click("#next")
}

func TestPartitionMarksTheNodeThatIsCutOff(t *testing.T) {
	p, address := openThreeNodes(t)
	control(t, address, `POST /faults {"kind": "partition", "a": "us-east-1/1,us-east-1/2", "b": "us-east-1/3"}`)
	p.waitText(`[data-region="us-east-1"]`, "partition between node 2 and node 3")
	p.audit("split")
}

func TestOneWayPartitionLacksOnlyAReply(t *testing.T) {
	p, address := openView(t, "/overview")
	key := p.replicatedKey(address)
	control(t, address, `POST /faults {"kind": "partition", "a": "eu-west-1", "b": "us-east-1", "oneWay": true}`)
	p.kms("RotateKeyOnDemand", map[string]any{"KeyId": key}, nil)
	p.waitText("#sentence", "us-east-1 is waiting for a reply from eu-west-1 about 1 key.")
	p.waitText(".map li p", "1 key pending each way")
	p.audit("one-way")
}

func TestOverviewOfKeysThatAreGoing(t *testing.T) {
	p, address := openView(t, "/overview")
	key := p.createKey()
	p.kms("ScheduleKeyDeletion", map[string]any{"KeyId": key, "PendingWindowInDays": 7}, nil)
	p.waitText(cell(east), "PendingDeletion")
	if value[bool](p.page, `Boolean(document.querySelector('.cell button'))`) {
		t.Error("a key that is pending deletion offers requests that would fail")
	}
	control(t, address, `POST /clock/advance {"by": "8d"}`)
	p.waitText(".history", "key is deleted")
	if dates := value[int](p.page, `document.querySelectorAll('.history time small').length`); dates < 2 {
		t.Errorf("History has %d dates across a clock advance", dates)
	}
	p.audit("dates")

	for id, want := range map[string]string{key: "Deleted", unknownKey: "No such key"} {
		value[string](p.page, fmt.Sprintf("location.hash = %q", id))
		p.waitText("#key-says", want)
	}
}

func TestEntryHasOneNumber(t *testing.T) {
	p, _ := openView(t, "/events")
	key := p.createKey()
	for _, operation := range []string{"DisableKey", "EnableKey", "ScheduleKeyDeletion"} {
		p.kms(operation, map[string]any{"KeyId": key}, nil)
	}
	p.waitText("#view", "ScheduleKeyDeletion")
	number := value[string](p.page, `[...document.querySelectorAll('#view tr')]
		.find((row) => row.textContent.includes('DisableKey')).textContent.match(/entry (\d+)/)[1]`)
	p.audit("events")

	p.fill("#filter [name=cause]", east+"/"+number)
	p.submit("#filter button")
	p.waitText("h1", "Effects of")
	p.waitText("#view tbody", "DisableKey")

	p.visit("key?key="+key, "Key mrk-")
	p.until("the form is open", `document.querySelector('details:has(#as-of)')?.toggleAttribute('open', true)`)
	p.fill("#as-of input", number)
	p.submit("#as-of button")
	p.waitText("h1", "as of entry "+number)
	p.waitRegion(east, "Disabled")
	p.waitRegion(east, "as of entry "+number)
	p.audit("key")
}

const regionLossLesson = "/_meridian/?story=what-would-be-lost"

func TestLessonShowsEarlierMapsAfterAReload(t *testing.T) {
	address := startServer(t, "serve", farRegion)
	p := open(t, address+regionLossLesson, 1280, 800)
	p.goToPage(4)
	p.load(address + "/_meridian/#/lessons")
	p.waitText("#sentence", "us-east-1 is down")
	for range 3 {
		before := p.text("#sentence")
		p.click(".go button")
		p.until("the page has turned", fmt.Sprintf(`document.getElementById('sentence').textContent !== %q`, before))
	}
	p.waitText("#sentence", "You replicate the key")
	p.until("the map is that of the page, or is said to be unknown", `document.getElementById('unknown')?.textContent.includes('links and nodes') ||
		!document.querySelector('#stage.unknown, .map .cut, .regions .dark')`)
	p.waitText(cell(west), "replica")
	p.wantNoText(cell(west), "stale")
	p.screenshot("back")
}

func TestTerraformLessonMatchesItsPicture(t *testing.T) {
	p := open(t, startServer(t, "serve", farRegion)+"/_meridian/?story=terraform-gives-up-on-a-slow-replica", 1280, 800)
	p.goToPage(1)
	p.waitText("#sentence", "after two minutes")
	p.waitText(".map li p", "1 key pending, due in ")
	p.until("the advance follows the request", `state.lines.findIndex((l) => l.says.includes('clock')) > state.lines.findIndex((l) => l.says.includes('ReplicateKey'))`)
	p.screenshot("pending")
}

// diagramText evaluates to the lines of the diagram's rows and bands, from top to bottom.
const diagramText = `[...document.querySelectorAll('.diagram text')]
	.sort((a, b) => a.getAttribute('y') - b.getAttribute('y')).map((e) => e.textContent).join(' ')`

// waitDiagram waits until the diagram has the texts, each below the previous one.
func (ins inspector) waitDiagram(texts ...string) {
	ins.Helper()
	ins.until(fmt.Sprintf("the diagram has %q", texts), fmt.Sprintf("new RegExp(%q).test(%s)", strings.Join(texts, ".*"), diagramText))
}

func TestDiagramHasFaultsAndOtherChanges(t *testing.T) {
	p, address := openView(t, "/requests")
	key := p.replicatedKey(address)
	control(t, address, nearPartition)
	move := p.kmsIn(east, "UpdatePrimaryRegion", map[string]any{"KeyId": key, "PrimaryRegion": west}, nil)
	p.kmsIn(west, "DisableKey", map[string]any{"KeyId": key}, nil)
	control(t, address, "POST /heal {}")
	control(t, address, "POST /converge")

	p.visit("request?id="+move, "Request ")
	p.waitDiagram("the move was rolled back", "Enabled replica", "is partitioned", "DisableKey", "Not caused by this request",
		"Disabled replica", "is healed")
	p.waitDiagram("Disabled replica", "is rolled", "Meridian's own choice")
	p.audit("rollback")
}

func TestDiagramEndsCreatingWhenAnotherRequestDoes(t *testing.T) {
	p, address := openView(t, "/requests", farRegion)
	key := p.createKey()
	control(t, address, `PUT /lag {"class": "creation", "latency": "1h"}`)
	// A replica's first report makes the primary write a key record, which could supersede that of a request.
	control(t, address, `PUT /lag {"class": "status", "latency": "1h"}`)
	first := p.kmsIn(east, "ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west}, nil)
	p.visit("request?id="+first, "Request ")
	p.waitDiagram("Creating replica")
	second := p.kmsIn(east, "ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": farRegion}, nil)
	p.visit("request?id="+second, "Request ")
	p.waitDiagram("Creating replica", "Creating replica")
	p.until("the key record has reached both replicas", `!/key record [\d.]+, has not arrived/.test(`+diagramText+")")
	p.visit("request?id="+first, "Request ")
	control(t, address, `PUT /lag {"profile": "instant"}`)
	control(t, address, "POST /converge")
	p.waitDiagram("The replica in eu-west-1 became usable")

	// The second request finds the replica in eu-west-1 Creating, and the first one's key material enables it.
	p.visit("request?id="+second, "Request ")
	p.waitDiagram("The replica in ap-southeast-2 became usable")
	p.screenshot("two")
	p.waitDiagram("Enabled replica", "Enabled replica")
}

func TestCauseIsAboutTheKeyThatFailed(t *testing.T) {
	p, address := openView(t, "/requests")
	source, disabled := p.replicatedKey(address), p.createKey()
	var encrypted struct{ CiphertextBlob string }
	p.kms("Encrypt", map[string]any{"KeyId": source, "Plaintext": "aGk="}, &encrypted)
	p.kms("DisableKey", map[string]any{"KeyId": disabled}, nil)
	p.kms("ReEncrypt", map[string]any{"CiphertextBlob": encrypted.CiphertextBlob, "DestinationKeyId": disabled}, nil)

	p.visit("requests?key="+disabled, "Requests")
	p.follow("#view", "ReEncrypt", "Request ")
	p.waitText("#cause", disabled+" was Disabled in us-east-1")
	p.audit("reencrypt")

	foreign := "arn:aws:kms:eu-west-1:000000000000:key/" + source
	p.visit("request?id="+p.kmsIn(east, "Encrypt", map[string]any{"KeyId": foreign, "Plaintext": "aGk="}, nil), "Request ")
	p.waitText("#cause", "The ARN names eu-west-1, but the request was sent to us-east-1.")
	p.wantNoText("#cause", "was Enabled")
}

// identityFile writes an identity file with the user alice and the role app, and returns its path.
func identityFile(t *testing.T, developmentKeys bool) string {
	t.Helper()
	const accounts = `
accounts:
  - id: "000000000000"
    users:
      - {name: alice, policies: [AdministratorAccess], accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret-for-tests}]}
    roles:
      - name: app
        trustPolicy: {Statement: [{Effect: Allow, Principal: {AWS: "000000000000"}, Action: "sts:AssumeRole"}]}
        policies: [AdministratorAccess]
`
	path := filepath.Join(t.TempDir(), "identity.yaml")
	if err := os.WriteFile(path, fmt.Append(nil, "developmentKeys: ", developmentKeys, accounts), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// deniedBySessionPolicy sends an Encrypt that only its session policy denies, and returns the request's ID.
func deniedBySessionPolicy(t *testing.T, address, key string) string {
	t.Helper()
	alice := credentials.NewStaticCredentialsProvider("AKIAALICEEXAMPLE0001", "alices-secret-for-tests", "")
	session, err := sts.New(sts.Options{Region: east, BaseEndpoint: &address, Credentials: alice}).AssumeRole(t.Context(), &sts.AssumeRoleInput{
		RoleArn:         new("arn:aws:iam::000000000000:role/app"),
		RoleSessionName: new("test"),
		Policy:          new(`{"Statement": {"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	c := session.Credentials
	app := credentials.NewStaticCredentialsProvider(*c.AccessKeyId, *c.SecretAccessKey, *c.SessionToken)
	_, err = kms.New(kms.Options{Region: east, BaseEndpoint: &address, Credentials: app}).
		Encrypt(t.Context(), &kms.EncryptInput{KeyId: &key, Plaintext: []byte("hi")})
	denied, ok := errors.AsType[*awshttp.ResponseError](err)
	if !ok {
		t.Fatalf("Encrypt: error = %v, want a denial", err)
	}
	return denied.ServiceRequestID()
}

func TestDenialByASessionPolicy(t *testing.T) {
	address, _ := startBinary(t, "serve", []string{east}, 1, "--identity", identityFile(t, true))
	p := inspector{open(t, address+"/_meridian/#/requests", 1280, 800)}
	id := deniedBySessionPolicy(t, address, p.createKey())
	p.visit("request?id="+id, "Request ")
	p.waitText("#authorization", "Decision")
	if decision := p.text("#authorization dd"); decision != "Denied" {
		t.Errorf("the decision is %q", decision)
	}
	p.audit("session")

	p.visit("requests", "Requests")
	p.waitText("[data-label=Caller]", "assumed-role/app/test")
	p.audit("callers")
	for _, filter := range []string{"caller=role/app", "error=accessdenied", "request=" + id[:13]} {
		p.visit("requests?"+filter, "Requests")
		p.waitText(".pager", "1–1 of 1")
		p.visit("keys", "Keys")
	}
}

func TestUsedUpRulesAreNotCounted(t *testing.T) {
	p, address := openView(t, "/requests")
	for _, operation := range []string{"ListKeys", "ListAliases", "Sign"} {
		control(t, address, fmt.Sprintf(`POST /rules {"effect": "throttle", "operation": %q, "count": 1}`, operation))
	}
	p.waitText("#banner", "3 faults are injected")
	p.kms("ListKeys", map[string]any{}, nil)
	p.kms("ListAliases", map[string]any{}, nil)
	p.waitText("#banner", "A fault rule (throttle) applies")
	p.waitText("#banner", "Injected faults (1)")
	p.screenshot("rules")
	p.do("resize", chromedp.EmulateViewport(390, 844))
	p.checkWidth("rules", 390)
}
