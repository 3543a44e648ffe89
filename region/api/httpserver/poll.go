package httpserver

import (
	"os"
	"sync"
	"syscall"
)

// pollNetwork forces the Go runtime to poll for ready connections. The runtime otherwise polls only
// when a processor is idle or every 10 ms, so under load a new request would wait that long to
// enter the fair queue. Blocking on a self-pipe guarantees that the netpoller has run.
func pollNetwork() {
	if p := selfPipe(); p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		var b [1]byte
		sent := false
		_ = p.out.Read(func(fd uintptr) bool { // cannot fail: the pipe is never closed
			if !sent {
				_, err := p.in.Write(b[:])
				sent = true
				return err != nil // false blocks until the pipe is readable
			}
			_, _ = syscall.Read(int(fd), b[:])
			return true
		})
	}
	yield() // let newly ready connections read first
}

type pipe struct {
	mu  sync.Mutex
	in  *os.File
	out syscall.RawConn
}

// selfPipe returns the process-wide pipe for pollNetwork, or nil if it could not be created.
var selfPipe = sync.OnceValue(func() *pipe {
	out, in, err := os.Pipe()
	if err != nil {
		return nil
	}
	raw, err := out.SyscallConn()
	if err != nil {
		return nil
	}
	return &pipe{in: in, out: raw}
})
