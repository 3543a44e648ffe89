package recording_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := faultlog.Open(layout.Dir(t.TempDir()), t.Errorf)
		log.During(faultlog.Action(faultlog.Clock, "", "too early to matter"))(nil)
		log.During(faultlog.Action(faultlog.Fence, "us-east-1", "fence"))(nil)
		log.During(faultlog.Action(faultlog.Recover, "eu-west-1", "recover"))(nil)
		log.Begin(faultlog.Rule(rules.Rule{ID: "r1", Effect: rules.Error, Error: "DisabledException"}))
		time.Sleep(time.Second)

		var text bytes.Buffer
		rec, err := history.NewRecorder(&text, history.Header{})
		if err != nil {
			t.Fatal(err)
		}
		w := recording.NewFaultMarker(log, rec)
		time.Sleep(time.Second)
		end := log.During(faultlog.Action(faultlog.Reset, "", "reset"))
		w.Write()
		time.Sleep(time.Second)
		end(errors.New("interrupted"))
		log.End("r1")
		w.Write()
		w.Write()

		if err := rec.Close(); err != nil {
			t.Fatal(err)
		}
		h, err := history.Read(&text)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range h.Spans() {
			got = append(got, fmt.Sprintf("%s %q %d-%d %t", m.Kind, m.Place, m.At/1e9, m.Until/1e9, m.Failed))
		}
		want := []string{
			`fence "us-east-1" 0-0 false`, `recover "eu-west-1" 0-0 false`, `request "" 0-2 false`, `reset "" 1-2 true`,
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
