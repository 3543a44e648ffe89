package operate

import (
	"errors"
	"net"
	"strconv"
	"sync"
	"syscall"

	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

// A portClaim keeps other clusters that pick free ports away from this one's. That a port can be bound
// does not make it free: its node may be about to start, or a test may have killed it for a moment.
//
// The lock on a block of anyPortStep TCP ports is the UDP port with the block's first number. Unlike a lock
// file, it has the same scope as the ports, whatever the user and TMPDIR, and leaves nothing behind.
type portClaim struct {
	mu     sync.Mutex
	blocks map[int]net.PacketConn // by first port
}

// acquire locks the blocks that contain ports. It returns false if another cluster holds one of them.
func (pc *portClaim) acquire(ports []port) bool {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	pc.blocks = map[int]net.PacketConn{}
	for _, p := range ports {
		_, text, _ := net.SplitHostPort(p.addr) // the plan was validated
		number, _ := strconv.Atoi(text)
		first := number - number%anyPortStep
		if pc.blocks[first] != nil {
			continue
		}
		lock, err := net.ListenPacket("udp", net.JoinHostPort(DefaultHost, strconv.Itoa(first)))
		if errors.Is(err, syscall.EADDRINUSE) {
			return false
		}
		if err == nil { // in a sandbox that forbids UDP, the cluster runs without the lock
			pc.blocks[first] = lock
		}
	}
	return true
}

func (pc *portClaim) release() {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	for _, lock := range pc.blocks {
		lock.Close()
	}
	pc.blocks = nil
}

// claimPorts reports whether the planned cluster's ports are free, and if so claims them.
func (c *Cluster) claimPorts() bool {
	simulated := c.Program.Network != nil && !nodenet.InMemory(c.Program.Network)
	if simulated {
		return c.allPortsFree()
	}
	// Lock first, because allPortsFree binds each port for a moment, which would fail a starting node.
	locked := c.claim.acquire(allPorts(c.snapshot()))
	if locked && c.allPortsFree() {
		return true
	}
	c.claim.release()
	return false
}
