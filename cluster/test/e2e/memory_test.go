package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/chaos/leak"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// scanMemory returns the address and surrounding bytes of each canary secret in a process's
// writable memory.
func scanMemory(t *testing.T, pid int, canary leak.Canary) (places []string) {
	t.Helper()
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
	if errors.Is(err, os.ErrPermission) {
		t.Skip("only root can read a node's memory")
	}
	ok(t, err)
	defer memory.Close()
	maps, err := os.Open(fmt.Sprintf("/proc/%d/maps", pid))
	ok(t, err)
	defer maps.Close()
	for lines := bufio.NewScanner(maps); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		from, to, _ := strings.Cut(fields[0], "-")
		first, _ := strconv.ParseUint(from, 16, 64)
		last, _ := strconv.ParseUint(to, 16, 64)
		if !strings.HasPrefix(fields[1], "rw") {
			continue
		}
		for at := first; at < last; at += 1 << 20 {
			chunk := make([]byte, min(1<<20+64, last-at))
			n, _ := memory.ReadAt(chunk, int64(at)) // ignore errors: untouched pages may be unreadable
			for _, i := range findCanary(chunk[:n], canary) {
				places = append(places, fmt.Sprintf("%x %q", at+uint64(i), chunk[max(0, i-60):min(n, i+60)]))
			}
		}
	}
	return places
}

// findCanary returns the offsets in text at which the canary appears in any encoding.
func findCanary(text []byte, canary leak.Canary) (offsets []int) {
	for _, pattern := range canary.Encodings() {
		for from := 0; ; {
			at := bytes.Index(text[from:], pattern)
			if at < 0 {
				break
			}
			offsets = append(offsets, from+at)
			from += at + 1
		}
	}
	return offsets
}

// TestAttackMemoryAfterDeletion reads a node's memory as root after a key is deleted. Plaintexts
// encrypted under the key must be gone, except in the buffers of open connections.
func TestAttackMemoryAfterDeletion(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	if runtime.GOOS != "linux" {
		t.Skip("reads a process's memory through Linux's /proc")
	}
	t.Parallel()
	c := start(t, []string{east}, 1)
	us := c.client(east)
	key := us.Make(false)
	canary := leak.New()
	pid := c.nodeOf(t, layout.NodeName(east, 1)).PID
	const buffered = 4 // copies allowed in connection buffers; the 20 round trips below leave ten times as many
	kmstest.Eventually(t, "secrets are seen in the node", func() error {
		for range 20 {
			out, err := us.Encrypt(t.Context(), &kms.EncryptInput{KeyId: &key, Plaintext: canary.Secret()})
			ok(t, err)
			_, err = us.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: out.CiphertextBlob})
			ok(t, err)
		}
		if len(scanMemory(t, pid, canary)) <= buffered {
			return errors.New("the secrets were garbage collected before the scan")
		}
		return nil
	})
	_, err := us.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: new(int32(7))})
	ok(t, err)
	c.do(t, "clock", "advance", "8d")
	var others sync.WaitGroup // concurrent requests overwrite the buffers of all pooled connections
	for range 16 {
		others.Go(func() {
			if _, err := us.CreateKey(t.Context(), &kms.CreateKeyInput{Description: new(strings.Repeat("another request ", 100))}); err != nil {
				t.Error(err)
			}
		})
	}
	others.Wait()
	var places []string
	kmstest.Eventually(t, "the secrets are gone from memory", func() error {
		if places = scanMemory(t, pid, canary); len(places) > buffered {
			return fmt.Errorf("%d places hold a secret, such as %s", len(places), places[0])
		}
		return nil
	})
}
