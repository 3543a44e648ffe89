package view

import (
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// regionOf builds a RegionStatus with one node per letter: r running, l leader, p paused, s
// stopped, f failed, x files lost, d diverged, a unreachable remote host, k sealed, h one store
// damaged, i files not accessible, o on another node's directory, u unresponsive, m unresponsive leader.
// An uppercase letter makes the node a read replica.
func regionOf(name, nodes string) RegionStatus {
	r := RegionStatus{Region: name}
	for i, letter := range nodes {
		n := NodeStatus{Name: layout.NodeName(name, i+1), State: Running, ReadReplica: letter < 'a'}
		switch strings.ToLower(string(letter)) {
		case "l":
			r.Leader = n.Name
		case "u":
			n.Unresponsive = true
		case "m":
			r.Leader, n.Unresponsive = n.Name, true
		case "p":
			n.State = Paused
		case "s":
			n.State = Stopped
		case "f":
			n.State, n.ExitCode = Failed, new(1)
		case "x":
			n.State, n.Lost = Stopped, true
		case "h":
			n.State, n.Damage = Stopped, "bad table"
			n.Lost, n.Salvageable = true, true
		case "i":
			n.State, n.ExitCode = Failed, new(3)
			n.Inaccessible = "permission denied"
		case "o":
			n.State, n.ExitCode = Failed, new(1)
			n.ExitReason, n.Inaccessible = "foreign", "the wrong volume may be mounted"
		case "d":
			n.State, n.ExitReason = Failed, "diverged"
		case "a":
			n.State, n.Host = Silent, "b.example.com"
		case "k":
			n.Sealed = "no passphrase"
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

// TestAdvice checks the commands suggested for each failure scenario. In the expected value, the
// fallback command (Advice.Else) follows a "|".
func TestAdvice(t *testing.T) {
	const recovers = "recover-region east --accept-data-loss"
	unmount := func(s *Status) { s.Regions[0].MissingBackupDir = "/backups" }
	stopAll := func(s *Status) { s.SupervisorPID, s.Regions[1] = 0, regionOf("west", "sss") }
	backup := &layout.Backup{File: "s3://backups/east", Keyring: "/safe/east", Time: "2026-01-31T12:00:00Z"}
	for _, tt := range []struct {
		what, nodes string
		change      func(*Status)
		want        string
	}{
		{"healthy cluster", "lrr", nil, ""},
		{"election in progress", "rrr", nil, "|restart east"},
		{"a follower does not respond", "lru", nil, "|logs east/3"},
		{"the leader does not respond", "mrr", nil, "|logs east/1"},
		{"a node does not respond during an election", "rru", nil, "; |logs east/3"},
		{"most nodes do not respond", "ruu", nil, "|logs east/2; |logs east/3"},
		{"the only node does not respond", "u", nil, "|logs east/1"},
		{"a node does not respond, and one was killed", "rus", nil, "start east/3; |logs east/2"},
		{"a node was killed", "lrs", nil, "start east/3"},
		{"a node crashed", "lrf", nil, "start east/3|replace east/3"},
		{
			"a node was killed, and one in another Region crashed", "lrs",
			func(s *Status) { s.Regions[1] = regionOf("west", "lrf") }, "start east/3 west/3|replace west/3",
		},
		{"most nodes crashed", "rff", nil, "start east/2 east/3"},
		{"the only node crashed", "f", nil, "start east/1"},
		{"a port is taken", "lrf", func(s *Status) { s.Regions[0].Nodes[2].TakenAddress = ":1" }, "; start east/3"},
		{"two nodes were killed", "rss", nil, "start east/2 east/3"},
		{"the Region was killed", "sss", nil, "start east"},
		{"a node is paused", "lrp", nil, "resume east/3"},
		{"most nodes are paused", "rpp", nil, "resume east/2 east/3"},
		{"some stopped, some paused", "rps", nil, "start east/3; resume east/2"},
		{"key rings are locked", "kkk", nil, "unseal"},
		{"a disk is lost", "lrx", nil, "replace east/3"},
		{"two disks of five are lost", "lrrxx", nil, "replace east/4"},
		{"a disk is lost, and another node was killed", "lrrsx", nil, "start east/4; replace east/5"},
		{"a disk is lost, and too few others run", "rsx", nil, "start east/2"},
		{"a node diverged", "lrd", nil, "replace east/3"},
		{"the disk of a read replica is lost", "lrrX", nil, "replace east/4"},
		{"most disks are lost", "rxx", nil, recovers},
		{"most disks are lost, and the last node is down", "sxx", nil, recovers},
		{"one of two disks is lost", "rx", nil, recovers},
		{"only a read replica is left", "xxxR", nil, recovers},
		{"all disks are lost", "xxx", nil, recovers + " --empty"},
		{"all disks are lost, and there is a backup", "xxx", func(s *Status) { s.Regions[0].Backup = backup }, recovers + " --backup s3://backups/east --keyring /safe/east"},
		{"the only node has one store", "h", func(s *Status) { s.Regions[0].Backup = backup }, recovers},
		{"the only node has one store, and nothing runs", "h", stopAll, recovers + "; "},
		{"one node has one store, and nothing runs", "hss", stopAll, "up --detach"},
		{
			"the backup has more than the survivor", "rxx",
			func(s *Status) { s.Regions[0].Backup, s.Regions[0].BackupAhead = backup, true },
			recovers + " --backup s3://backups/east --keyring /safe/east",
		},
		{"a node survives, and the backups are not mounted", "rxx", unmount, recovers},
		{
			"the backups are not mounted, and nothing runs", "h",
			func(s *Status) {
				stopAll(s)
				unmount(s)
				s.Regions[0].Nodes[0].Salvageable = false
			},
			"|" + recovers + " --empty; ",
		},
		{"a directory is another node's", "lro", nil, "|replace east/3"},
		{"a directory is another node's, and a node was killed", "rso", nil, "start east/2; "},
		{"the only directory is another node's", "o", nil, ""},
		{"the last directory is another node's", "xxo", nil, "|" + recovers},
		{"no files are accessible", "iii", nil, "start east"},
		{"the last disk is not accessible", "xxi", nil, "|" + recovers},
		{"the last disk is on an unreachable host", "xxa", nil, "|" + recovers + " --empty"},
		{"a host is unreachable", "lra", nil, "|remove east/3"},
		{"two of five hosts are unreachable", "lrraa", nil, "|remove east/4"},
		{"most hosts are unreachable", "raa", nil, ""},
		{"all hosts are unreachable", "aaa", nil, ""},
		{"a host is unreachable, and a disk is lost", "rax", nil, ""},
		{"a host has not joined yet", "l", func(s *Status) { s.Regions[0].Awaited = []layout.Awaited{{Name: "east/2", Host: "b"}} }, "|remove east/2"},
		{"Regions are partitioned", "lrr", func(s *Status) { s.Faults = []fault.Rule{{Kind: fault.Partition, A: "east", B: "west"}} }, "heal"},
		{"replication is paused", "lrr", func(s *Status) { s.SyncPaused = []string{"east"} }, "sync resume"},
		{"nothing runs", "sss", func(s *Status) { s.SupervisorPID, s.GatewayPID = 0, 0 }, "up --detach"},
		{"nothing runs, and disks are lost", "xxx", func(s *Status) {
			s.SupervisorPID, s.GatewayPID = 0, 0
		}, "up --detach"},
	} {
		regions := []RegionStatus{regionOf("east", tt.nodes), regionOf("west", "lrr")}
		s := Status{SupervisorPID: 1, GatewayPID: 1, Regions: regions}
		if tt.change != nil {
			tt.change(&s)
		}
		var got []string
		for _, a := range s.Advice() {
			next := a.Next
			if a.Else != "" {
				next += "|" + a.Else
			}
			got = append(got, next)
			erasesForeignRing := strings.Contains(tt.nodes, "o") && strings.HasPrefix(a.Else, "replace")
			elseLosesData := erasesForeignRing || strings.Contains(a.Else, "data-loss")
			if (a.Cost != "") != strings.Contains(a.Next, "data-loss") || (a.ElseCost != "") != elseLosesData {
				t.Errorf("%s: a cost must be given if and only if the command loses data: %+v", tt.what, a)
			}
			if s.SupervisorPID == 0 && strings.Contains(a.Problem, "unaffected") {
				t.Errorf("%s: nothing runs, but the advice says %q", tt.what, a.Problem)
			}
			if !a.Concerns("east") && !slices.Contains([]string{"faults", "cluster"}, a.About) {
				t.Errorf("%s: unexpected subject %q", tt.what, a.About)
			}
		}
		if joined := strings.Join(got, "; "); joined != tt.want {
			t.Errorf("%s (%s):\n got %s\nwant %s", tt.what, tt.nodes, joined, tt.want)
		}
	}
}

// doctor fails for advice that has Stops, so a script that runs it before `up` could never start the cluster again.
func TestFailedStartIsSeriousOnlyWhileItRepeats(t *testing.T) {
	s := Status{FailedProcess: "gateway", StartError: "a cause", SupervisorPID: 1}
	if !s.Advice()[0].BlocksWrites {
		t.Error("a gateway that the supervisor cannot start is not a serious problem")
	}
	s.SupervisorPID = 0
	if s.Advice()[0].BlocksWrites {
		t.Error("a stopped cluster's last failure is a serious problem, although its cause may be gone")
	}
}

func TestElectionAdviceNamesFaults(t *testing.T) {
	for want, rule := range map[string]fault.Rule{
		"prevent an election: partition east <-> east":      {Kind: fault.Partition, A: "east", B: "east"},
		"may delay the election: partition east/1 <-> east": {Kind: fault.Partition, A: "east/1", B: "east"},
		"usually takes a few seconds":                       {Kind: fault.Partition, A: "east", B: "west"},
	} {
		s := Status{SupervisorPID: 1, GatewayPID: 2, Regions: []RegionStatus{regionOf("east", "rrrR")}}
		s.Faults = []fault.Rule{rule}
		a := s.Advice()[0]
		if !strings.HasSuffix(a.Problem, want) {
			t.Errorf("%v: got %q, want it to end with %q", rule, a.Problem, want)
		}
		fallback := "restart east" // for a node that hangs
		if strings.HasPrefix(want, "prevent") {
			fallback = ""
		}
		if a.Else != fallback {
			t.Errorf("%v: got the fallback %q, want %q", rule, a.Else, fallback)
		}
		if got := s.RepairCommands(); !slices.Equal(got, []string{"meridian heal"}) {
			t.Errorf("%v: got the commands %q, want only heal", rule, got)
		}
	}
}
