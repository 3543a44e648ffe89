package chaos

import (
	"testing"
	"time"
)

func TestSimulatedFaultsExcuseDecryptFailures(t *testing.T) {
	const region = "us-east-1"
	for schedule, want := range map[string]bool{
		"8s slow-disk us-east-1 by 2s for 4s":                                false,
		"8s slow-disk us-east-1 by 2s for 4s\n9s kill us-east-1/1 for 1s":    true,
		"8s starve us-east-1/2 by 2s for 4s\n7s kill us-east-1/1 for 2s":     true,
		"8s starve us-east-1/2 by 2s for 4s\n1s kill us-east-1/1 for 2s":     false,
		"8s starve us-east-1/2 by 2s for 4s\n13s kill us-east-1/1 for 2s":    false,
		"8s starve us-east-1/2 by 2s for 4s\n9s kill eu-west-1/1 for 1s":     false,
		"8s starve eu-west-1/2 by 2s for 4s\n9s kill us-east-1/1 for 1s":     false,
		"8s starve us-east-1 by 2s for 4s\n8s skew us-east-1/1 by 1h for 4s": false,
		"8s skew us-east-1/2 by 1h for 4s\n9s kill us-east-1/1 for 1s":       false,
		"8s starve us-east-1 by 50ms for 4s\n9s kill us-east-1/1 for 1s":     false,
		"8s isolate us-east-1/2 for 4s":                                      false,
		"8s isolate us-east-1/2 for 4s\n9s kill us-east-1/1 for 1s":          true,
		"8s isolate us-east-1 for 4s\n9s kill us-east-1/1 for 1s":            false,
		"8s clog us-east-1/2 for 4s":                                         true,
		"8s kill us-east-1/1 us-east-1/2 for 4s":                             true,
		"8s kill eu-west-1 us-east-1/2 for 4s":                               false,
		"8s kill eu-west-1/1 us-east-1 for 4s":                               true,
		"8s partition us-east-1 us-east-1 for 4s":                            true,
		"8s rule add error for 4s":                                           true,
		"8s rule add error --region eu-west-1 for 4s":                        false,
		"9s reelect us-east-1":                                               true,
		"9s lose-region us-east-1 for 2s":                                    true,
		"1s lose-region us-east-1 mode backup for 1s":                        false,
		"1s lose-region us-east-1 mode empty for 1s":                         true,
		"1s lose-region eu-west-1 mode empty for 1s":                         false,
		"12s lose-region us-east-1 mode empty for 1s":                        false,
	} {
		faults, err := ParseSchedule(schedule)
		if err != nil {
			t.Fatal(err)
		}
		var applied []Applied
		for _, f := range faults {
			applied = append(applied, Applied{Fault: f, Begin: int64(f.At), End: int64(f.At + f.For)})
		}
		failure := LoopFailure{Start: int64(10 * time.Second), End: int64(11 * time.Second)}
		if got := isExcused(failure, region, applied, 3); got != want {
			t.Errorf("a failure at 10 s is excused: %t, by\n%s", got, schedule)
		}
	}
}

func TestOnlyAnEvenSplitExcusesDecryptFailures(t *testing.T) {
	f := Fault{Kind: Cut, Places: []string{"a/1,a/2", "a/3,a/4"}}
	links := []link{{"a/1", "a/3"}, {"a/1", "a/4"}, {"a/2", "a/3"}, {"a/2", "a/4"}}
	applied := []Applied{{Fault: f, End: 10, links: links}}
	for voters, want := range map[int]bool{3: false, 4: true, 5: false} { // of three, a/4 is a read replica
		if got := isExcused(LoopFailure{Start: 1, End: 2}, "a", applied, voters); got != want {
			t.Errorf("with %d voters, the failure is excused: %t, want %t", voters, got, want)
		}
	}
}
