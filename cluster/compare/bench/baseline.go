package bench

import (
	"bufio"
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// A Baseline is a minimal server that gives a lower bound on the cost of a request. It handles
// HTTP, commits an entry to a three-node Raft log for each write, and computes a signature for
// Sign. It does no authentication and stores no KMS keys.
type Baseline struct {
	nodes  []*raft.Raft
	stores []io.Closer
	rsa    *rsa.PrivateKey
	ecdsa  *ecdsa.PrivateKey
}

// Parameters of the baseline server's Raft group.
const (
	entryBytes      = 512 // roughly the size of a CreateKey log record
	baselineNodes   = 3
	baselineTimeout = 10 * time.Second
)

// newBaseline creates a baseline server, which does only the unavoidable work of a request. It generates
// the keys for Sign, starts the Raft nodes with their logs in dir, and waits for a leader.
func newBaseline(dir string) (b *Baseline, err error) {
	b = new(Baseline)
	defer func() {
		if err != nil {
			err = errors.Join(err, b.Close())
		}
	}()
	if b.rsa, err = rsa.GenerateKey(rand.Reader, 2048); err != nil {
		return b, err
	}
	if b.ecdsa, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return b, err
	}
	var members raft.Configuration
	var transports []*raft.NetworkTransport
	for i := range baselineNodes {
		t, err := raft.NewTCPTransport("127.0.0.1:0", nil, baselineNodes, baselineTimeout, io.Discard)
		if err != nil {
			return b, err
		}
		b.stores = append(b.stores, t) // for Close
		transports = append(transports, t)
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: t.LocalAddr()})
	}
	for i, t := range transports {
		if err := b.startNode(filepath.Join(dir, fmt.Sprint(i)), members.Servers[i].ID, t, members); err != nil {
			return b, err
		}
	}
	_, err = b.leader()
	return b, err
}

// startNode starts one Raft node with its log at path.
func (b *Baseline) startNode(path string, id raft.ServerID, t raft.Transport, members raft.Configuration) error {
	options := &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
	log, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options})
	if err != nil {
		return err
	}
	b.stores = append(b.stores, log)
	c := raft.DefaultConfig()
	c.LocalID = id
	c.Logger = hclog.NewNullLogger()
	snapshots := raft.NewDiscardSnapshotStore()
	if err := raft.BootstrapCluster(c, log, log, snapshots, t, members); err != nil {
		return err
	}
	node, err := raft.NewRaft(c, noopFSM{}, log, log, snapshots, t)
	if err != nil {
		return err
	}
	b.nodes = append(b.nodes, node)
	return nil
}

// leader waits for a Raft leader. An RSA signing benchmark can starve the nodes of CPU for long
// enough to trigger an election.
func (b *Baseline) leader() (*raft.Raft, error) {
	for began := time.Now(); time.Since(began) < baselineTimeout; time.Sleep(baselineTimeout / 1000) {
		for _, n := range b.nodes {
			if n.State() == raft.Leader {
				return n, nil
			}
		}
	}
	return nil, fmt.Errorf("no Raft leader elected after %v", baselineTimeout)
}

// Close shuts down the Raft nodes and closes their transports and logs.
func (b *Baseline) Close() (err error) {
	for _, n := range b.nodes {
		err = errors.Join(err, n.Shutdown().Error())
	}
	for _, s := range b.stores {
		err = errors.Join(err, s.Close())
	}
	return err
}

// ServeHTTP implements http.Handler.
func (b *Baseline) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
	if err == nil {
		body, err = b.execute(r.Header.Get("X-Amz-Target"), body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(body) // the client may have disconnected
}

// execute does the work that no server can avoid for an operation, and returns the response body.
func (b *Baseline) execute(operation string, body []byte) (response []byte, err error) {
	switch operation {
	case target + "CreateKey", target + "CreateAlias", target + "UpdateAlias":
		leader, err := b.leader()
		if err != nil {
			return nil, err
		}
		err = leader.Apply(make([]byte, entryBytes), baselineTimeout).Error()
		return []byte(`{"KeyMetadata":{"KeyId":"floor"}}`), err
	case target + "Sign":
		digest := sha256.Sum256(body)
		if bytes.Contains(body, []byte(ecdsaSHA256)) {
			_, err = ecdsa.SignASN1(rand.Reader, b.ecdsa, digest[:])
		} else {
			_, err = rsa.SignPSS(rand.Reader, b.rsa, crypto.SHA256, digest[:], nil)
		}
	}
	return body, err
}

// noopFSM is a Raft state machine that discards every entry.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return noopFSM{}, nil }
func (noopFSM) Restore(r io.ReadCloser) error       { return r.Close() }
func (noopFSM) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (noopFSM) Release()                            {}

// ServeBaseline starts a baseline server, prints its address to stdout and serves until stdin is
// closed, so that it exits with its parent process.
func ServeBaseline(stdin io.Reader, stdout io.Writer) error {
	dir, err := os.MkdirTemp("", "meridian-floor-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	f, err := newBaseline(dir)
	if err != nil {
		return fmt.Errorf("start the baseline server: %w", err)
	}
	defer f.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := http.Server{Handler: f, ReadHeaderTimeout: baselineTimeout}
	go func() {
		_, _ = io.Copy(io.Discard, stdin)
		_ = server.Close()
	}()
	if _, err := fmt.Fprintln(stdout, l.Addr()); err != nil {
		return err
	}
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// StartBaseline starts the benchmark's baseline server in a child process, which must call
// ServeBaseline. The returned function stops the process.
func StartBaseline(ctx context.Context, program string, args ...string) (s Server, end func() error, err error) {
	cmd := exec.CommandContext(ctx, program, args...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return s, nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return s, nil, err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return s, nil, err
	}
	end = func() error { return errors.Join(stdin.Close(), cmd.Wait()) }
	addr, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		return s, nil, fmt.Errorf("the baseline server did not start: %w", errors.Join(err, end()))
	}
	s = Server{Name: "floor", Addr: strings.TrimSpace(addr), Region: "us-east-1", Processes: []int{cmd.Process.Pid}}
	return s, end, nil
}
