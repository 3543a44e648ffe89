package simulator

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/base/report"
)

func TestRerunRepeatsTheTrial(t *testing.T) {
	for want, s := range map[string]Settings{
		"meridian chaos --simulate --seed 7":         {},
		"meridian chaos --simulate --seed 7 --plant": {Plant: true},
		"meridian chaos --simulate --seed 7 --for 9s --clients 1 --pace 1s --regions eu-west-1 --nodes 5": {
			For: 9 * time.Second, Clients: 1, Pace: time.Second, Regions: []string{"eu-west-1"}, Nodes: 5,
		},
		"meridian chaos --simulate --replay run.json": {Kinds: []chaos.Kind{chaos.Throttle}},
	} {
		trial := s.Trial(7)
		blocks := trial.Rerun()
		if got := blocks[1].(report.Code); string(got) != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if !strings.Contains(want, "--replay") {
			continue
		}
		saved, err := ParseTrial([]byte(blocks[2].(report.Code)))
		if err != nil || !reflect.DeepEqual(saved, trial) {
			t.Errorf("the file holds %+v (%v), want %+v", saved, err, trial)
		}
	}
}
