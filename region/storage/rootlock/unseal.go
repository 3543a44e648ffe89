package rootlock

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

// Unsealer delivers a passphrase or PIN to a node that needs it to decrypt its root key (a sealed
// node). It uses a named pipe, so that the secret touches neither disk nor network. Only the owner
// of the node's files can write to the pipe.
type Unsealer struct {
	Pipe  string
	State string // path of the status file that exists while the node is sealed
}

// Sealed is the status of a node that is waiting until it can decrypt its root key.
type Sealed struct {
	PID     int    `json:"pid"`
	Attempt int    `json:"attempt"` // number of unseal attempts, starting at 1
	Reason  string `json:"reason"`  // why the latest attempt failed
}

const (
	retryInterval = 5 * time.Second // how often a sealed node retries a KMS provider
	unsealTimeout = 30 * time.Second
	maxSecrets    = 4 << 10 // bytes; the largest atomic pipe write
)

// Await unseals a node that could not decrypt its root key at startup, with the error reason. It blocks until
// it can recover the key that wraps the root key, either with a passphrase or PIN that [Unsealer.Send] writes
// to a named pipe, or because the external KMS is reachable again. note is the key provider's metadata, stored
// with the root key.
//
// While it waits, it publishes a status with the number of the attempt and the reason why the previous
// one failed. Send takes a higher number to mean that its secrets were rejected.
func (u Unsealer) Await(ctx context.Context, note string, reason error) (*keyring.Lock, error) {
	if err := u.createPipe(); err != nil {
		return nil, fmt.Errorf("create the named pipe that receives the unseal passphrase: %w", err)
	}
	defer func() { _ = u.close() }()
	pipe, err := os.OpenFile(u.Pipe, os.O_RDWR|syscall.O_NONBLOCK, 0) // O_RDWR avoids EOF when a writer closes the pipe
	if err != nil {
		return nil, err
	}
	defer pipe.Close()
	stop := context.AfterFunc(ctx, func() { _ = pipe.SetReadDeadline(time.Unix(1, 0)) }) // interrupts the read below
	defer stop()
	usesKMS := strings.HasPrefix(note, `{"kms"`) // a KMS needs no secret, so it is retried after every timeout
	reader := bufio.NewReaderSize(pipe, maxSecrets)
	for attempt := 1; ; attempt++ {
		if err := u.writeStatus(Sealed{PID: os.Getpid(), Attempt: attempt, Reason: reason.Error()}); err != nil {
			return nil, err
		}
		secrets := SecretsFromEnv()
		_ = pipe.SetReadDeadline(time.Now().Add(retryInterval))
		line, err := reader.ReadSlice('\n')
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err == nil {
			err = json.Unmarshal(line, &secrets)
			clear(line)
		}
		if err != nil && !usesKMS {
			attempt-- // no new secrets arrived, so this is not an attempt
			continue
		}
		lock, err := Open(ctx, note, secrets)
		if err == nil {
			return lock, nil
		}
		reason = err
	}
}

// createPipe creates the named pipe, replacing any that an earlier process left behind.
func (u Unsealer) createPipe() error {
	if err := u.close(); err != nil {
		return err
	}
	return syscall.Mkfifo(u.Pipe, 0o600)
}

func (u Unsealer) writeStatus(s Sealed) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := os.WriteFile(u.State+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(u.State+".new", u.State)
}

func (u Unsealer) close() (err error) {
	for _, path := range []string{u.State, u.Pipe} {
		if e := os.Remove(path); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// Status reports whether the node is sealed. A crashed node may leave a stale status file, so
// callers must check that the PID is alive.
func (u Unsealer) Status() (s Sealed, sealed bool) {
	text, err := os.ReadFile(u.State)
	return s, err == nil && json.Unmarshal(text, &s) == nil
}

// Send sends secrets to a sealed node and waits until the node accepts or rejects them.
func (u Unsealer) Send(ctx context.Context, s Secrets) error {
	before, sealed := u.Status()
	if !sealed {
		return nil
	}
	line, err := json.Marshal(s)
	if err != nil {
		return err
	}
	line = append(line, '\n')
	defer clear(line)
	if len(line) > maxSecrets {
		return errors.New("the passphrase is too long")
	}
	pipe, err := os.OpenFile(u.Pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("the node is not listening on its unseal pipe, so it cannot receive the passphrase: %w", err)
	}
	_, err = pipe.Write(line)
	if err := errors.Join(err, pipe.Close()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, unsealTimeout)
	defer cancel()
	for tick := time.NewTicker(20 * time.Millisecond); ; {
		now, sealed := u.Status()
		switch {
		case !sealed:
			return nil
		case now.Attempt > before.Attempt:
			return errors.New(now.Reason)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("no response from the sealed node: %w", ctx.Err())
		}
	}
}
