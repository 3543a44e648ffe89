package main

import (
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestCheckRegionTime(t *testing.T) {
	began := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	logged := func(applied, dated time.Duration) event {
		e := adminapi.Event{Time: began.Add(dated).Format(time.RFC3339Nano)}
		return event{&timeline.Entry{Event: e}, began.Add(applied)}
	}
	const s = time.Second
	faults := []chaos.Applied{
		{Fault: chaos.Fault{Kind: skew, By: time.Hour}, Begin: int64(s)},
		{Fault: chaos.Fault{Kind: chaos.Clock, By: time.Hour}, Begin: int64(5*s + time.Microsecond)},
	}
	for name, test := range map[string]struct {
		events []event
		want   string
	}{
		"true time":         {[]event{logged(s, s), logged(s, s)}, ""},
		"a slow clock":      {[]event{logged(s, s), logged(3*s, s)}, ""},
		"an advance":        {[]event{logged(5*s, time.Hour+5*s)}, ""},
		"before an advance": {[]event{logged(4*s, time.Hour+4*s)}, "1h0m0s in the future"},
		"beyond an advance": {[]event{logged(5*s, time.Hour+6*s)}, "1s in the future"},
	} {
		v := checkRegionTime(test.events, faults, began)
		if v.OK() != (test.want == "") || !strings.Contains(v.Violation, test.want) || v.Checked != len(test.events) {
			t.Errorf("%s: got %+v, want %q", name, v, test.want)
		}
	}
}
