package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestRerunCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	kmstest.OK(t, os.WriteFile("it's.txt", nil, 0o600))
	schedule, err := chaos.ParseSchedule("1s rotate\n2s kill us-east-1 for 1s")
	kmstest.OK(t, err)

	const piped = `printf '%s\n' '1s rotate' '2s kill us-east-1 for 1s' | m chaos --seed 7 --schedule /dev/stdin`
	for args, want := range map[string]string{
		"chaos":                                 "m chaos --seed 7",
		"chaos --for=90s --seed=3 --region a,b": "m chaos --seed 7 --for 90s --regions a,b",
		"chaos --plant --running=false":         "m chaos --seed 7 --plant --running=false",
		"--data d chaos --running --record=h --report --plant":       "m chaos --seed 7 --data d --running",
		"chaos --seeds 9 --keep-going --stop-after 1h --nodes 1":     "m chaos --seed 7 --nodes 1",
		"chaos --simulate --shrink --trace t --trace-key k --logs l": "m chaos --seed 7 --simulate",
		"chaos --replay saved.json --record r":                       "m chaos --replay saved.json",
		"chaos --schedule it's.txt":                                  `m chaos --seed 7 --schedule 'it'\''s.txt'`,
		"chaos --schedule /dev/stdin":                                piped,
		"chaos --schedule /dev/fd/63":                                piped,
	} {
		a := &app{err: io.Discard, env: func(string) string { return "" }, args: strings.Fields(args)}
		cmd, flags, err := a.root().Find(a.args)
		kmstest.OK(t, err)
		kmstest.OK(t, cmd.ParseFlags(flags))
		r := a.newRerun(cmd, schedule)
		r.Program = "m"
		if got := r.Command(7); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", args, got, want)
		}
	}
}
