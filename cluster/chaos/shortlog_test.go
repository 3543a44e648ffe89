package chaos

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestShortenLog(t *testing.T) {
	for run, want := range map[*DisposableRun]uint64{
		nil:                         0,
		{Seed: 8, For: time.Second}: 0,
		{Seed: 7, For: time.Second}: 16,
		{Seed: 7, For: time.Hour}:   320,
	} {
		dir := t.TempDir()
		kmstest.OK(t, shortenLog(dir, run))
		got, marked := layout.ShortLogEntries(dir)
		if got != want || marked != (want > 0) {
			t.Errorf("%+v: got %d entries (marked: %t), want %d", run, got, marked, want)
		}
	}
}
