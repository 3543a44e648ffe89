// Package leak detects secrets that a cluster has leaked, using canary values.
//
// A [Canary] is a random prefix shared by a test's key material and plaintexts. [Canary.Seed] puts
// such secrets into a running cluster. [Canary.Search] later scans all of the cluster's files for
// them, including state, logs, key rings, the audit log and NATS data. [Canary.Seen] scans a byte
// slice. Both also detect hexadecimal and base64 encodings.
//
//	canary := leak.New()
//	err := canary.Seed(ctx, client)
//	…
//	files, found, err := canary.Search(dir)
//
// No goroutine outlives a call.
package leak

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// Canary is a random 16-character prefix that marks test secrets so that leaks can be found.
type Canary struct{ prefix []byte }

// New returns a random Canary.
func New() Canary { return Canary{[]byte(rand.Text()[:16])} }

// Prefix returns the bytes that make a secret a canary.
func (c Canary) Prefix() []byte { return bytes.Clone(c.prefix) }

// Secret returns a new 32-byte secret that starts with the canary prefix.
func (c Canary) Secret() []byte {
	s := append(make([]byte, 0, 32), c.prefix...)
	return append(s, rand.Text()[:16]...)
}

// Seed creates two keys whose material is a canary secret: a multi-Region key replicated to every
// Region, and a key with imported material. It then encrypts and decrypts a canary plaintext with
// each.
func (c Canary) Seed(ctx context.Context, to *client.Client) error {
	if err := c.createAndUse(ctx, to); err != nil {
		return fmt.Errorf("seed canary secrets: %w", err)
	}
	return nil
}

// createAndUse passes canary secrets through the cluster, so that a later search can detect leaks. It
// applies a generated seed file with two keys whose material is a canary, one imported and one replicated
// to every Region. It then encrypts and decrypts a canary plaintext with each.
func (c Canary) createAndUse(ctx context.Context, to *client.Client) error {
	regions := to.Layout.Names()
	const multiRegionID, singleRegionID = true, false
	multiRegion := arn.NewKeyID(uuid.New(), multiRegionID)
	imported := arn.NewKeyID(uuid.New(), singleRegionID)
	var text strings.Builder
	text.WriteString("keys:\n")
	fmt.Fprintf(&text, "  - {keyId: %s, origin: EXTERNAL, material: %x}\n", imported, c.Secret())
	fmt.Fprintf(&text, "  - keyId: %s\n    material: %x\n", multiRegion, c.Secret())
	for i, region := range regions[1:] {
		if i == 0 {
			text.WriteString("    replicas:\n")
		}
		text.WriteString("      - region: " + region + "\n")
	}
	keys, err := seed.Parse([]byte(text.String()), builtin.Set())
	if err != nil {
		return err
	}
	if err := keys.AssignRegions(regions); err != nil {
		return err
	}
	if _, err := keys.Apply(ctx, to); err != nil {
		return err
	}
	for _, key := range []string{multiRegion, imported} {
		var sealed kmsapi.EncryptResponse
		encrypt := &kmsapi.EncryptRequest{KeyId: &key, Plaintext: c.Secret()}
		if err := to.Call(ctx, regions[0], seed.DefaultAccount, "Encrypt", encrypt, &sealed); err != nil {
			return err
		}
		decrypt := &kmsapi.DecryptRequest{CiphertextBlob: sealed.CiphertextBlob}
		if err := to.Call(ctx, regions[0], seed.DefaultAccount, "Decrypt", decrypt, nil); err != nil {
			return err
		}
	}
	return nil
}

// Encodings returns the byte patterns to search for: the raw canary, its lower- and upper-case hex,
// and its base64 at each of the three possible alignments.
func (c Canary) Encodings() [][]byte {
	written := []byte(hex.EncodeToString(c.prefix))
	patterns := [][]byte{c.prefix, written, bytes.ToUpper(written)}
	for before := range 3 {
		text := base64.RawStdEncoding.EncodeToString(append(make([]byte, before), c.prefix...))
		first, last := (before*8+5)/6, (before+len(c.prefix))*8/6 // base64 characters determined by the canary alone
		patterns = append(patterns, []byte(text[first:last]))
	}
	return patterns
}

// Seen reports whether text contains the canary in any encoding.
func (c Canary) Seen(text []byte) bool { return containsAny(text, c.Encodings()) }

func containsAny(text []byte, patterns [][]byte) bool {
	for _, pattern := range patterns {
		if bytes.Contains(text, pattern) {
			return true
		}
	}
	return false
}

// Search scans all files under dir. It returns the number of files scanned and the paths of those
// that contain the canary. Files deleted during the scan are skipped.
func (c Canary) Search(dir string) (files int, found []string, err error) {
	patterns := c.Encodings()
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			files++
			var leaks bool
			leaks, err = inFile(path, patterns)
			if leaks {
				found = append(found, path)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return files, found, err
}

// inFile reports whether a file contains any of the patterns. It reads overlapping chunks, so that
// a match across a chunk boundary is found.
func inFile(path string, patterns [][]byte) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	const longest = 64 // upper bound on the length of a pattern
	buf := make([]byte, 1<<20)
	for overlap := 0; ; {
		n, err := io.ReadFull(f, buf[overlap:])
		if containsAny(buf[:overlap+n], patterns) {
			return true, nil
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		overlap = copy(buf, buf[len(buf)-longest:])
	}
}
