package nodelog

import (
	"regexp"
	"syscall"
)

var addressInUse = regexp.MustCompile(`listen tcp (\S+): bind: ` + syscall.EADDRINUSE.Error())

// TakenAddress returns the address that a process's log reports as in use, or "". Binding the port to test it
// would make a concurrent start fail.
func TakenAddress(log string) string {
	if match := addressInUse.FindStringSubmatch(log); match != nil {
		return match[1]
	}
	return ""
}
