package scenario_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

// TestCaveats checks which hint the last step gets. TestSimAnswersLikeRealNodes checks that the hints are needed.
func TestCaveats(t *testing.T) {
	const (
		nodes = "nodes 3\n" + withCiphertext + "save $l = us-east-1/leader\nsave $f = us-east-1/follower\n"
		multi = "title t\nin us-east-1 CreateKey MultiRegion=true\nsave $k = KeyId\n"

		replicate  = "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1\n"
		replicated = multi + replicate + "wait until converged\n"
		third      = "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2\nwait until converged\n"
		rotate     = "in us-east-1 RotateKeyOnDemand KeyId=$k\n"
		move       = "ask in us-east-1 UpdatePrimaryRegion KeyId=$k PrimaryRegion=eu-west-1\n"
		delay      = "delay us-east-1 eu-west-1 200ms\n"
		rotations  = "ask in us-east-1 ListKeyRotations KeyId=$k"
		isBehind   = "ask eu-west-1 is behind us-east-1 in $k"
		converge   = "heal\nwait until converged\n"

		loseQuorum  = nodes + "kill us-east-1/follower\nkill us-east-1/follower\n"
		failedWrite = "in $l DisableKey KeyId=$k\nexpect unavailable\nheal\nstart us-east-1\n"
		viaGateway  = "ask in us-east-1 DisableKey KeyId=$k\nresume us-east-1\n"
		inEurope    = "ask in eu-west-1 DescribeKey KeyId=$k"
		describe    = "ask in us-east-1 DescribeKey KeyId=$k"
		decrypt     = "ask in $f Decrypt CiphertextBlob=$c"
		bounded     = "ask in $f DescribeKey KeyId=$k with bounded=9000"
		tooStale    = "in $f ListKeys with bounded=6500\nexpect unavailable"
		decrypts    = "\nexpect Plaintext exists"
		isEnabled   = "\nexpect KeyState = Enabled"

		none = ""
	)
	for name, c := range map[string]struct{ steps, want string }{
		"no fault":                 {nodes + describe, none},
		"read under a lease":       {loseQuorum + describe, "under its lease"},
		"condition under a lease":  {nodes + "isolate $f\nask $c decrypts in $f", "under its lease"},
		"strong read":              {loseQuorum + describe + " with strong", none},
		"expired lease":            {loseQuorum + "wait 2s\n" + describe, none},
		"write outwaits the lease": {nodes + "isolate $f\nin $l DisableKey KeyId=$k\n" + decrypt, none},
		"no question":              {loseQuorum + "in $l DescribeKey KeyId=$k\nexpect unavailable", none},

		"fresh node":             {nodes + "isolate $f\n" + decrypt + " with eventual", none},
		"stale node":             {nodes + "isolate $f\nwait 7s\n" + decrypt + " with eventual", none},
		"just too stale":         {nodes + "isolate $f\nwait 2500ms\n" + decrypt + " with bounded=2000", "its limit"},
		"almost too stale":       {nodes + "isolate $f\nwait 8500ms\n" + bounded, "its limit"},
		"stale by an estimate":   {nodes + "isolate $f\nwait 7500ms\ncheck $f silent\n" + bounded, "its limit"},
		"immediate failure":      {nodes + "isolate $f\nwait 7s\n" + decrypt + " with bounded=9000\n" + bounded + isEnabled, none},
		"gateway after a lease":  {loseQuorum + describe + "\n" + describe + " with eventual", "its limit"},
		"gateway after a second": {nodes + "kill us-east-1/majority\nwait 1s\nask in us-east-1 ListKeys with eventual", "its limit"},
		"stale after a timeout":  {loseQuorum + "check us-east-1 silent\n" + describe + " with eventual", none},
		"polls are not timeouts": {nodes + "isolate $f\nhold 2s $f silent\n" + bounded + isEnabled, none},
		"hold counts once":       {nodes + "isolate $f\nhold 2500ms $f silent\n" + decrypt + " with eventual" + decrypts, none},
		"hold of two requests":   {nodes + "isolate $f\nhold 2s $f silent and $f silent\n" + bounded + isEnabled, none},
		"hold outlasts its poll": {nodes + "isolate $f\nhold 4s $f silent\ncheck $f silent\n" + tooStale, none},
		"timeout before a hold":  {nodes + "isolate $f\ncheck $f silent\nhold 4s $f silent\n" + tooStale, none},
		"bound of zero":          {nodes + "isolate $f\nin $f ListKeys with bounded=0\nexpect unavailable", none},
		"clock advance":          {nodes + "isolate $f\nclock advance 1d\nask in $f ListKeys with bounded=3000", "its limit"},
		"stale before the clock": {nodes + "isolate $f\nwait 9s\nclock advance 1d\nask in $f ListKeys with bounded=3000", none},
		"usual election":         {nodes + "isolate $l\nsave $n = us-east-1/leader\nin $l ListKeys with bounded=1900", none},
		"restarts elsewhere":     {nodes + "isolate $f\nkill eu-west-1\nstart eu-west-1\nin $f ListKeys with bounded=1900", none},
		"unready node elsewhere": {nodes + "kill eu-west-1\nstart eu-west-1/1\nisolate $f\nask in eu-west-1/1 ListKeys\n" +
			"in $f ListKeys with bounded=1900", none},

		"election":                 {nodes + "isolate $l\nask us-east-1/leader is leader", "no leader yet"},
		"rejection in an election": {nodes + "in $l DisableKey KeyId=$k\nisolate $l\n" + decrypt + " with session", "no leader yet"},
		"old leader":               {nodes + "isolate $l\nask $l is leader", none},
		"awaited election":         {nodes + "isolate $l\nwait until $f answers\nask us-east-1/leader is leader", none},
		"saved new leader":         {nodes + "isolate $l\nsave $l = us-east-1/leader\nask $l is leader", none},
		"finished failover":        {nodes + "kill $l\nwait 1s\nask us-east-1/leader is leader", none},

		"catching up":                {nodes + "isolate $f\nin $l DisableKey KeyId=$k\nheal\n" + decrypt + " with eventual", "behind"},
		"session while catching up":  {nodes + "isolate $f\nin $l DisableKey KeyId=$k\nheal\n" + decrypt + " with session", none},
		"caught up":                  {nodes + "isolate $f\nin $l CreateKey\nheal\nwait 3s\n" + decrypt + " with eventual", none},
		"stale before heal":          {nodes + "isolate $f\nwait 6s\nheal\n" + decrypt + " with eventual", "behind"},
		"nothing missed":             {nodes + "isolate $f\nheal\n" + decrypt + " with eventual", none},
		"expiring fault":             {nodes + "isolate $f --for 2s\nask $f answers", "may expire"},
		"write in an expiring fault": {nodes + "isolate $f --for 4s\nin $l CreateKey\nin $f DisableKey KeyId=$k with session\nexpect unavailable", none},
		"expiry at the timeout":      {nodes + "isolate $f --for 6s\nin $l CreateKey\nin $f ListKeys with session\nexpect unavailable", none},
		"fault that lasts":           {nodes + "isolate $f --for 9s\nask $f answers", none},
		"first connection":           {multi + "delay us-east-1 eu-west-1 200ms\n" + replicate + "wait 2s\n" + inEurope, "connecting"},
		"awaited handshake":          {multi + "delay us-east-1 eu-west-1 200ms\n" + replicate + "wait until converged\n" + inEurope, none},

		"unnoticed partition": {replicated + "partition us-east-1 eu-west-1\nask converged", "another point of their replication"},

		"session in a lasting fault": {nodes + "isolate $f\nin $l CreateKey\nin $f ListKeys with session\nexpect unavailable", none},
		"write awaits the election":  {nodes + "isolate $l\nin $f CreateKey\nask us-east-1/leader is leader", none},
		"lease of an earlier outage": {loseQuorum + describe + "\nstart us-east-1\nwait 3s\n" +
			"kill us-east-1/follower\nkill us-east-1/follower\n" + describe + " with eventual", none},

		"failed write":             {loseQuorum + failedWrite + describe, "the failed DisableKey in line"},
		"write after a lease wait": {nodes + "partition $l $f\nin $l CreateKey\nask in $f DisableKey KeyId=$k\nheal\n" + describe, "the failed"},
		"write after one second":   {nodes + "isolate $f\nwait 1s\nask in $f DisableKey KeyId=$k\nheal\n" + describe, "the failed"},
		"late failed write":        {loseQuorum + "wait 2s\n" + failedWrite + describe, none},
		"isolated leader":          {nodes + "isolate $l\n" + failedWrite + describe, none},
		"overtaken write":          {loseQuorum + failedWrite + "in $l EnableKey KeyId=$k\n" + describe, "the failed"},
		"independent write":        {loseQuorum + failedWrite + "ask in $l EnableKey KeyId=$k", none},
		"another key":              {loseQuorum + failedWrite + "in $l CreateKey\nsave $k = KeyId\n" + describe, none},
		"another property":         {loseQuorum + failedWrite + "ask in $l ListAliases", none},
		"paused node":              {nodes + "pause $l\n" + failedWrite + describe, "use `meridian up`"},
		"paused Region":            {nodes + "pause us-east-1\n" + viaGateway + describe, "can outlast a fault"},
		"long paused Region":       {nodes + "pause us-east-1\nwait 2s\n" + viaGateway + describe, none},
		"killed node":              {nodes + "kill $l\n" + failedWrite + describe, none},
		"availability alone":       {loseQuorum + "ask in $l CreateKey\nstart us-east-1\nask us-east-1 answers", none},

		"two rotations":            {replicated + rotate + rotate + converge + "ask us-east-1 $k rotations 2", "ran before"},
		"rotations in a fault":     {replicated + "isolate eu-west-1\n" + rotate + rotate + converge + "ask us-east-1 $k rotations 2", none},
		"delayed rotations":        {replicated + delay + rotate + rotate + converge + rotations, "ran before"},
		"one delayed rotation":     {replicated + delay + rotate + converge + rotations, none},
		"write at the old primary": {replicated + move + "in us-east-1 EnableKeyRotation KeyId=$k\n" + converge + rotations, "ran before"},
		"early move":               {multi + replicate + "isolate eu-west-1\n" + move + converge + describe, "ran before"},
		"early write elsewhere":    {multi + replicate + move, "ran before"},
		"third Region":             {replicated + third + move + "kill eu-west-1\nwait 9s\nask in ap-southeast-2 DescribeKey KeyId=$k", "moving"},
		"aborted move":             {replicated + move + "isolate eu-west-1\nask converged\nwait 40s\n" + describe, "was aborted"},
		"move in a fault":          {replicated + "isolate eu-west-1\n" + move + "wait 40s\n" + describe, none},
		"move without response":    {replicated + "partition eu-west-1 -> us-east-1\n" + move + "wait 40s\n" + converge + describe, none},
		"move in time":             {replicated + move + converge + describe, none},
		"convergence":              {multi + replicate + "ask converged", "no time passes"},
		"one working direction":    {replicated + "partition eu-west-1 -> us-east-1\n" + rotate + isBehind, "no time passes"},
		"one blocked direction":    {replicated + "partition us-east-1 -> eu-west-1\n" + rotate + isBehind, none},
		"duplicates":               {replicated + "duplicate us-east-1 eu-west-1 1\n" + rotate + "ask converged", "no time passes"},
		"paused replication":       {replicated + "sync pause eu-west-1\n" + rotate + isBehind, none},
		"isolated follower":        {"nodes 3\n" + replicated + "isolate us-east-1/follower\n" + rotate + isBehind, "no time passes"},
		"slow link":                {replicated + "delay us-east-1 eu-west-1 2s\n" + rotate + isBehind, "no time passes"},
		"blocked convergence":      {multi + "isolate eu-west-1\n" + replicate + "ask converged", none},
	} {
		t.Run(name, func(t *testing.T) {
			s := mustParse(t, c.steps)
			var out, notes bytes.Buffer
			report := scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{Notes: &notes})
			checkPassed(t, report, &out)

			hint := finalStep(report).Hint
			if (hint == "") != (c.want == none) || !strings.Contains(hint, c.want) {
				t.Errorf("got the hint %q, want %q\n%s", hint, c.want, &out)
			}
			if !strings.Contains(notes.String(), c.want) {
				t.Errorf("the notes lack the hint:\n%s", &notes)
			}
			if strings.Contains(out.String(), "on sim") {
				t.Errorf("the transcript has a hint:\n%s", &out)
			}
		})
	}
}
