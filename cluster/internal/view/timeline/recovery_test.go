package timeline

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestRecoveryOrder merges the logs of a, which has lost all of its events, and its peer b. Whichever clock is ahead,
// each step of the recovery must follow its cause.
func TestRecoveryOrder(t *testing.T) {
	const lost = `{"record":{"version":"1.1","writer":"a"}}`
	const resumed = `{"record":{"version":"65538@a.2.1","writer":"a"}}`
	logs := map[string][]string{
		"a": {`LifeBegun {"life":2}`, "ReplicaCreated " + lost, `PeerHeard {"region":"b"}`, "PrimaryResumed " + resumed},
		"b": {"ReplicaCreated " + lost, `PeerSeen {"region":"a","life":2}`, "RecordAccepted " + resumed},
	}
	causes := map[string]string{
		"a ReplicaCreated": "b ReplicaCreated",
		"b PeerSeen":       "a LifeBegun",
		"a PeerHeard":      "b PeerSeen",
		"b RecordAccepted": "a PrimaryResumed",
	}
	for _, times := range []map[string]string{{"a": "1", "b": "2"}, {"a": "2", "b": "1"}} {
		m := New("a", "b")
		for region, log := range logs {
			for _, event := range log {
				name, data, _ := strings.Cut(event, " ")
				m.Push(adminapi.Event{Region: region, Time: times[region], Type: name, Data: json.RawMessage(data)})
			}
		}

		var order []string
		for range len(logs["a"]) + len(logs["b"]) {
			e, ok := m.Next(WaitCauses)
			if !ok {
				t.Fatalf("times %v: the merger stalls after %q", times, order)
			}
			order = append(order, e.Region+" "+e.Type)
		}
		for effect, cause := range causes {
			if slices.Index(order, effect) < slices.Index(order, cause) {
				t.Errorf("times %v: got %q, want %q before %q", times, order, cause, effect)
			}
		}
	}
}

func TestRecoveredRecordDoesNotWaitForEveryPeer(t *testing.T) {
	lost := json.RawMessage(`{"record":{"version":"1.1","writer":"a"}}`)
	m := New("a", "b", "down")
	m.Push(adminapi.Event{Region: "a", Type: "LifeBegun", Data: json.RawMessage(`{"life":2}`)})
	m.Push(adminapi.Event{Region: "a", Type: "ReplicaCreated", Data: lost})
	m.Push(adminapi.Event{Region: "b", Type: "ReplicaCreated", Data: lost})
	for merged := range 3 {
		if _, ok := m.Next(WaitCauses); !ok {
			t.Fatalf("merged %d events, want 3", merged)
		}
	}
}

// The older files of a were put back, so its log lacks the key record that b received and that halts the key.
func TestAlarmFollowsLostRecord(t *testing.T) {
	lost := json.RawMessage(`{"record":{"version":"1.1","writer":"a"}}`)
	for halted, want := range map[string]string{"key": "RecordAccepted", "another key": "AlarmRaised"} {
		m := New("a", "b")
		m.Push(adminapi.Event{Region: "a", Key: halted, Time: "2", Type: "AlarmRaised"})
		m.Push(adminapi.Event{Region: "b", Key: "key", Time: "1", Type: "RecordAccepted", Data: lost})
		if first, _ := m.Next(WaitAll); first.Type != want {
			t.Errorf("with an alarm for %q, the first event is %q, want %q", halted, first.Type, want)
		}
	}
}
