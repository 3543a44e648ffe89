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

// Door is how a sealed node receives the secrets that open its lock: two files in its folder. Secrets come through a
// named pipe, so they are on no disk and in no network. Only users who may read the node's files may write to it.
type Door struct {
	Pipe  string
	State string // the file that says that the node is sealed
}

// Sealed says that a node waits, and why.
type Sealed struct {
	PID     int    `json:"pid"`
	Attempt int    `json:"attempt"` // to open the lock, from 1
	Reason  string `json:"reason"`  // why the newest failed
}

const (
	knockEvery = 5 * time.Second // a lock that another machine keeps is tried again by itself
	answerTime = 30 * time.Second
	maxSecrets = 4 << 10 // bytes; as many a pipe takes in one piece
)

// Await returns when the lock of a note is open: with secrets that Give brings, or because its keeper answers again.
func (d Door) Await(ctx context.Context, note string, reason error) (*keyring.Lock, error) {
	err := d.close()
	if err == nil {
		err = syscall.Mkfifo(d.Pipe, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("open a way to unseal this node: %w", err)
	}
	defer func() { _ = d.close() }()
	pipe, err := os.OpenFile(d.Pipe, os.O_RDWR|syscall.O_NONBLOCK, 0) // to write, too: else it ends when a writer closes it
	if err != nil {
		return nil, err
	}
	defer pipe.Close()
	defer context.AfterFunc(ctx, func() { _ = pipe.SetReadDeadline(time.Unix(1, 0)) })()
	heard := bufio.NewReaderSize(pipe, maxSecrets)
	for attempt := 1; ; attempt++ {
		if err := d.say(Sealed{PID: os.Getpid(), Attempt: attempt, Reason: reason.Error()}); err != nil {
			return nil, err
		}
		given := Given()
		_ = pipe.SetReadDeadline(time.Now().Add(knockEvery))
		line, err := heard.ReadSlice('\n')
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err == nil {
			err = json.Unmarshal(line, &given)
			clear(line)
		}
		if err != nil && !strings.HasPrefix(note, `{"kms"`) {
			attempt-- // nothing changed
			continue
		}
		lock, err := Open(ctx, note, given)
		if err == nil {
			return lock, nil
		}
		reason = err
	}
}

func (d Door) say(s Sealed) error {
	text, err := json.Marshal(s)
	if err == nil {
		err = os.WriteFile(d.State+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(d.State+".new", d.State)
	}
	return err
}

func (d Door) close() (err error) {
	for _, path := range []string{d.State, d.Pipe} {
		if e := os.Remove(path); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// Look says whether a node waits at the door. A node that died there may have left it open: look whether its process
// still runs.
func (d Door) Look() (s Sealed, sealed bool) {
	text, err := os.ReadFile(d.State)
	return s, err == nil && json.Unmarshal(text, &s) == nil
}

// Give gives a sealed node secrets, and returns when it has opened its lock with them.
func (d Door) Give(ctx context.Context, s Secrets) error {
	before, sealed := d.Look()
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
	pipe, err := os.OpenFile(d.Pipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("the node does not listen: %w", err)
	}
	_, err = pipe.Write(line)
	if err := errors.Join(err, pipe.Close()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for tick := time.NewTicker(20 * time.Millisecond); ; {
		now, sealed := d.Look()
		switch {
		case !sealed:
			return nil
		case now.Attempt > before.Attempt:
			return errors.New(now.Reason)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("no answer: %w", ctx.Err())
		}
	}
}
