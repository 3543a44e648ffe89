//go:build browser

package browser

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// The tests in this file check that the console keeps the user's requests, keys and faults apart from similar ones.

// sendRequest posts to a route of the page's API.
func (p *page) sendRequest(route string) {
	p.Helper()
	value[bool](p, fmt.Sprintf(`import('/_meridian/console/acts.js').then(({ ask }) => ask(%q, {})).then(() => true)`, route))
}

func TestCallerOfARequestThatARuleFailed(t *testing.T) {
	for _, effect := range []string{"error", "outage"} {
		t.Run(effect, func(t *testing.T) {
			address, _ := startBinary(t, "serve", []string{east}, 1, "--identity", identityFile(t, true))
			listAsNewSession := func() error {
				alice := credentials.NewStaticCredentialsProvider("AKIAALICEEXAMPLE0001", "alices-secret-for-tests", "")
				role := &sts.AssumeRoleInput{RoleArn: new("arn:aws:iam::000000000000:role/app"), RoleSessionName: new("test")}
				session, err := sts.New(sts.Options{Region: east, BaseEndpoint: &address, Credentials: alice}).AssumeRole(t.Context(), role)
				if err != nil {
					t.Fatal(err)
				}
				c := session.Credentials
				app := credentials.NewStaticCredentialsProvider(*c.AccessKeyId, *c.SecretAccessKey, *c.SessionToken)
				_, err = kms.New(kms.Options{Region: east, BaseEndpoint: &address, Credentials: app, RetryMaxAttempts: 1}).ListKeys(t.Context(), nil)
				return err
			}
			control(t, address, fmt.Sprintf(`POST /rules {"effect": %q, "operation": "ListKeys", "count": 1}`, effect))
			if listAsNewSession() == nil {
				t.Fatal("the rule missed the request")
			}

			p := inspector{open(t, address+"/_meridian/#/requests?caller=role/app", 1280, 800)}
			p.waitText("[data-label=Caller]", "assumed-role/app/test")
			p.failAgain("ListKeys")
			if first := p.text("#injected-faults li"); !strings.HasPrefix(first, "rule r2") {
				t.Errorf("the list starts with %q, want the active rule", first)
			}
			p.screenshot("requests")
			if listAsNewSession() == nil {
				t.Error("the request does not fail again")
			}
		})
	}
}

func TestLessonTellsItsNodesFromTheUsers(t *testing.T) {
	address, _ := startBinary(t, "up", []string{east, west, farRegion}, 3, "--election-timeout", "3s")
	p := inspector{open(t, address+"/_meridian/?story=what-would-be-lost", 1280, 800)}
	p.goToPage(0)
	var killed struct{ Nodes []string }
	if err := json.Unmarshal(control(t, address, `POST /nodes/kill {"nodes": ["us-east-1/follower"]}`), &killed); err != nil {
		t.Fatal(err)
	}
	follower := killed.Nodes[0]
	t.Run("offers Start", func(t *testing.T) {
		p.waitText("#injected-faults", follower+" is stopped")
		if !value[bool](p.page, `Boolean(document.querySelector('#injected-faults [data-kind=stopped] button'))`) {
			t.Errorf("the user's node has no button: %s", p.text("#injected-faults"))
		}
		p.screenshot("users-node")
	})

	for page := 1; !strings.Contains(string(control(t, address, "GET /faults")), "us-east-1 is stopped"); page++ {
		p.sendRequest(fmt.Sprint("next?part=", page))
		p.until("the page has run", fmt.Sprintf(`state.lesson.at === %d && state.lesson.waits`, page))
	}
	p.waitText("#injected-faults", "us-east-1 is stopped")
	p.waitText("#injected-faults [data-kind=stopped]", "kept for the lesson")
	p.screenshot("lessons-faults")
	t.Run("shows no IDs", func(t *testing.T) {
		if list := p.text("#injected-faults"); strings.Contains(list, "@scenario") {
			t.Errorf("the list shows an ID: %s", list)
		}
	})

	p.sendRequest("leave")
	if faults := string(control(t, address, "GET /faults")); !strings.Contains(faults, follower+" is stopped") {
		t.Errorf("%s runs after the lesson; the faults are %s", follower, faults)
	}
}

func TestLessonBesideTheUsersPartition(t *testing.T) {
	p, address := openView(t, "/overview", farRegion)
	key := p.createKey()
	p.kms("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": farRegion}, nil)
	control(t, address, "POST /converge")
	control(t, address, `POST /faults {"kind": "partition", "a": "us-east-1", "b": "ap-southeast-2"}`)
	kmstest.Eventually(t, "the link is down", func() error {
		if links := string(control(t, address, "GET /replication")); !strings.Contains(links, `"linkUp":false`) {
			return errors.New(links)
		}
		return nil
	})

	const play = `import('/_meridian/console/tell.js').then(({ play }) => play('what-would-be-lost')).then(() => true)`
	value[bool](p.page, play)
	p.goToPage(0)
	p.sendRequest("next?part=99")
	p.until("the lesson has ended", `!state.lesson.playing`)
	if verdict := value[string](p.page, `state.lesson.verdict + ' ' + state.lesson.reason`); !strings.HasPrefix(verdict, "passed") {
		t.Fatalf("the lesson has %s", verdict)
	}

	p.kms("EnableKeyRotation", map[string]any{"KeyId": key}, nil)
	p.until("the change is pending", `state.status.waiting.some((link) => link.pendingKeys)`)
	p.expectErrors()
	value[bool](p.page, play)
	p.waitText("#tell", "meridian heal us-east-1 ap-southeast-2")
	p.screenshot("declined")
}

func TestHeadlineAgreesWithTheRows(t *testing.T) {
	p, address := openView(t, "/overview")
	p.replicatedKey(address)
	p.waitText("#sentence", "All Regions are in sync.")
	p.waitText(".keys", "replica")
	editState(p.page, `Object.assign(state.keys.rows[0], { differs: true }).members[1].behind = true`) // as an older sample has it
	p.waitText(".keys", "stale")
	p.wantNoText("#sentence", "in sync")
	p.screenshot("stale-rows")
}

func TestDeletedReplicaDoesNotDiffer(t *testing.T) {
	p, address := openView(t, "/keys")
	key := p.replicatedKey(address)
	p.kmsIn(west, "ScheduleKeyDeletion", map[string]any{"KeyId": key, "PendingWindowInDays": 7}, nil)
	control(t, address, `POST /clock/advance {"by": "8d"}`)
	control(t, address, "POST /converge")
	p.kms("EnableKeyRotation", map[string]any{"KeyId": key}, nil)
	control(t, address, "POST /converge")
	p.visit("key?key="+key, "Key mrk-")
	p.waitRegion(west, "Deleted")
	const shared = `[...document.querySelectorAll('#properties tbody')].find((e) => e.textContent.startsWith('Shared'))`
	if differs := value[string](p.page, shared+`.querySelector('.differs')?.textContent ?? ''`); differs != "" {
		t.Errorf("a shared property differs: %s", differs)
	}

	p.fill("#operation [name=parameters]", "{")
	p.submit("#operation button.strong")
	p.waitText("#notice", "The parameters are not valid JSON")
	p.screenshot("key")
}

func TestListsFilterByAliasAndCapitals(t *testing.T) {
	p, address := openView(t, "/keys")
	key := p.replicatedKey(address)
	p.kms("CreateAlias", map[string]any{"AliasName": "alias/Orders", "TargetKeyId": key}, nil)
	other := p.replicatedKey(address)
	for _, filter := range []string{strings.ToUpper(key), "alias/Orders", "Orders"} {
		for list, heading := range map[string]string{"events": "Event log", "messages": "Replication messages"} {
			p.visit("keys", "Keys")
			p.visit(list+"?key="+filter, heading)
			p.waitText("#view tbody", key[:8])
			p.wantNoText("#view tbody", other[:10])
			p.screenshot(list)
		}
	}
}

func TestHistoryReportsThatItDroppedEntries(t *testing.T) {
	p, address := openView(t, "/overview")
	key := p.createKey()
	p.load(address + "/_meridian/#" + key)
	p.waitText(".history", "CreateKey")
	value[bool](p.page, `import('/_meridian/console/time.js').then(({ learn }) => {
		const entry = (_, i) => ({ time: new Date().toISOString(), region: 'us-east-1', seq: 100 + i, key: 'other', heading: 'CreateKey' });
		learn({ list: Array.from({ length: 3000 }, entry) });
		return true;
	})`)
	p.waitText("#history-dropped", "Open the Event log")
	p.wantNoText(".history", "No events yet")
	p.audit("dropped")
}
