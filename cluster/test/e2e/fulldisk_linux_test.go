package e2e

import (
	"bufio"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestRecoveriesShortOfSpace runs each command that rebuilds nodes with a range of free space. Whether it succeeds or
// fails, every acknowledged key must be there once the operator has made room and followed the advice.
func TestRecoveriesShortOfSpace(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	sizetest.Needs(t, "unshare")
	sizetest.Needs(t, "nsenter")
	t.Parallel()
	store := t.TempDir()
	rings := filepath.Join(store, "rings")
	commands := map[string]func(c *cluster, free int64) []string{
		"recover-region": func(c *cluster, _ int64) []string {
			c.do(c.t, "down")
			return []string{"recover-region", east, "--accept-data-loss", "--force"}
		},
		"restore": func(c *cluster, free int64) []string {
			file := filepath.Join(store, fmt.Sprint(free))
			c.do(c.t, "backup", east, file, "--keyring", rings)
			ok(c.t, c.purge())
			return []string{"restore", file, "--keyring", rings}
		},
		"replace": func(*cluster, int64) []string { return []string{"replace", east + "/1"} },
	}
	for name, prepare := range commands {
		t.Run(name, func(t *testing.T) {
			disk := newSmallDisk(t)
			c := newCluster(t, 1, nodes)
			c.binary, c.data = disk.program, filepath.Join(disk.dir, "cluster")
			c.up([]string{east}, nodes)
			var keys []string
			outcomes := map[bool]bool{}
			for _, free := range []int64{8 << 10, 64 << 10, 512 << 10, 4 << 20, 64 << 20} {
				c.do(t, "kill", east+"/1") // its state is small enough to fit, but lacks keys
				keys = append(keys, createLargeKeys(c, 10)...)
				command := prepare(c, free)

				makeRoom := disk.fill(t, free)
				_, err := c.run(command...)
				makeRoom()
				t.Logf("with %d KiB free: %v", free>>10, err)
				outcomes[err == nil] = true
				if err != nil && (strings.Contains(err.Error(), "panic") || strings.Contains(err.Error(), "signal")) {
					t.Fatal("the command has panicked or hung")
				}
				if err != nil && name == "restore" {
					c.do(t, command...)
				}

				c.followAdvice(t)
				for _, key := range keys {
					if _, err := c.retryingClient(east).Describe(key); err != nil {
						t.Fatalf("with %d KiB free, key %s: %v", free>>10, key, err)
					}
				}
			}
			if len(outcomes) < 2 {
				t.Errorf("the range of free space gave only one outcome: %v", outcomes)
			}
		})
	}
}

// createLargeKeys creates keys whose policies do not compress.
func createLargeKeys(c *cluster, count int) (keys []string) {
	for range count {
		noise := make([]byte, 12<<10)
		rand.Read(noise)
		policy := `{"Version":"2012-10-17","Statement":[{"Sid":"` + hex.EncodeToString(noise) +
			`","Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}]}`
		out, err := c.retryingClient(east).CreateKey(c.t.Context(), &kms.CreateKeyInput{Policy: &policy})
		ok(c.t, err)
		keys = append(keys, *out.KeyMetadata.KeyId)
	}
	return keys
}

// followAdvice runs the commands that `meridian status` advises, until it has no advice.
func (c *cluster) followAdvice(t *testing.T) {
	kmstest.Eventually(t, "no problem is left", func() error {
		for {
			out, _ := c.run("status", "-o", "json") // fails while there is a problem
			var s view.Status
			parse(t, out, &s)
			if len(s.Diagnosis) == 0 {
				return nil
			}
			advice := s.Diagnosis[0]
			if advice.Next == "" {
				return errors.New(advice.Text("meridian"))
			}
			t.Log(advice.Text("meridian"))
			if _, err := c.run(strings.Fields(advice.Next)...); err != nil {
				return err
			}
		}
	})
}

// smallDisk is a file system in a mount namespace of its own.
type smallDisk struct {
	dir     string // its mount point in that namespace
	outside string // its path for this process
	program string // runs meridian in that namespace
}

func newSmallDisk(t *testing.T) smallDisk {
	d := smallDisk{dir: t.TempDir(), program: filepath.Join(t.TempDir(), "meridian")}
	const script = `mount -t tmpfs -o size=256m tmpfs "$0" && echo mounted && exec cat`
	holder := exec.Command("unshare", "--map-root-user", "--mount", "sh", "-c", script, d.dir)
	stdin, err := holder.StdinPipe()
	ok(t, err)
	stdout, err := holder.StdoutPipe()
	ok(t, err)
	ok(t, holder.Start())
	t.Cleanup(func() {
		stdin.Close()
		_ = holder.Wait()
	})
	if !bufio.NewScanner(stdout).Scan() {
		t.Skip("this user cannot mount a file system")
	}
	pid := holder.Process.Pid
	d.outside = fmt.Sprintf("/proc/%d/root%s", pid, d.dir)
	writeScript(t, d.program, fmt.Sprintf("#!/bin/sh\nexec nsenter -t %d -U -m --preserve-credentials %s \"$@\"\n", pid, program))
	return d
}

// fill leaves only the given number of bytes free, until makeRoom is called.
func (d smallDisk) fill(t *testing.T, free int64) (makeRoom func()) {
	f, err := os.Create(filepath.Join(d.outside, "filler"))
	ok(t, err)
	defer f.Close()
	// Running nodes write meanwhile, so each step takes only half of the excess.
	for size := int64(0); ; {
		var stat syscall.Statfs_t
		ok(t, syscall.Statfs(d.outside, &stat))
		excess := int64(stat.Bavail)*int64(stat.Bsize) - free
		if excess <= 0 {
			break
		}
		size += excess/2 + 1
		if err := syscall.Fallocate(int(f.Fd()), 0, 0, size); !errors.Is(err, syscall.ENOSPC) {
			ok(t, err)
		}
	}
	return func() { ok(t, os.Remove(f.Name())) }
}
