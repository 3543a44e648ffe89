package view

import (
	"fmt"
	"slices"
	"strconv"
)

// gatewayAdvice returns the advice for a gateway or supervisor whose process exists but does not work.
func (s *Status) gatewayAdvice() (list []Advice) {
	if len(s.SuspendedPIDs) > 0 {
		list = append(list, s.suspendedAdvice())
	}
	if s.GatewayHung {
		list = append(list, s.hungGatewayAdvice())
	}
	return list
}

func (s *Status) suspendedAdvice() Advice {
	a := Advice{About: "supervisor", Problem: "is suspended, so it neither restarts the gateway nor makes backups"}
	if slices.Contains(s.SuspendedPIDs, s.GatewayPID) {
		a = Advice{About: "gateway", Problem: "does not respond, because its process is suspended", BlocksWrites: true}
	}
	a.Shell = "kill -CONT"
	for _, pid := range s.SuspendedPIDs {
		a.Shell += " " + strconv.Itoa(pid)
	}
	return a
}

// hungGatewayAdvice ends the gateway's process, unless the keys would end with it.
func (s *Status) hungGatewayAdvice() Advice {
	a := Advice{About: "gateway", Problem: "does not respond. ", BlocksWrites: true}
	switch {
	case !s.singleProcess():
		a.Problem += "Once it is killed, the supervisor starts a new one, without the fault rules that were added to it"
		a.Shell = fmt.Sprintf("kill -KILL %d", s.GatewayPID)
	case s.InMemory:
		a.Problem += fmt.Sprintf("Stopping it would lose its keys, which are in memory. "+
			"Check whether a debugger, a paused container or a lack of memory holds process %d", s.GatewayPID)
	default:
		a.Problem += "Its keys are on disk, so stop it, and repeat your `serve --data` command"
		a.Next = "down"
	}
	return a
}

// singleProcess reports whether the gateway's process also runs the nodes, as under `meridian serve`.
func (s *Status) singleProcess() bool { return s.GatewayPID == s.SupervisorPID }
