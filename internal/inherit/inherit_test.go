package inherit

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
)

func TestWithholdAffectsOnlyItsCommand(t *testing.T) {
	fd, err := syscall.Open(os.DevNull, syscall.O_RDONLY, 0) // without O_CLOEXEC, as if it were inherited
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	childHasIt := func(prepare func(*exec.Cmd)) bool {
		cmd := exec.Command("test", "-c", "/dev/fd/"+strconv.Itoa(fd))
		prepare(cmd)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		return cmd.Wait() == nil
	}

	if childHasIt(Withhold) {
		t.Error("the child has the descriptor despite Withhold")
	}
	if !childHasIt(func(*exec.Cmd) {}) {
		t.Error("a later child lacks the descriptor")
	}
}
