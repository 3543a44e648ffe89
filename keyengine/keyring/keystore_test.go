package keyring_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
)

var rewrite = flag.Bool("rewrite", false, "rewrite testdata")

func newRoot(t testing.TB, seed byte) *keyring.Root {
	t.Helper()
	root, err := keyring.CreateRoot(filepath.Join(t.TempDir(), "root.key"), primitivetest.Rand(seed))
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// checkSameRing fails the test if two rings differ in identity or in any key.
func checkSameRing(t *testing.T, a, b *keyring.Ring) {
	t.Helper()
	if a.ClusterID() != b.ClusterID() || a.Region() != b.Region() || a.SealingStep() != b.SealingStep() {
		t.Errorf("%s, %v, step %d and %s, %v, step %d", a.ClusterID(), a, a.SealingStep(), b.ClusterID(), b, b.SealingStep())
	}
	if !bytes.Equal(a.Sign("x", nil), b.Sign("x", nil)) || a.Public().NKey != b.Public().NKey {
		t.Error("other signing key or nkey")
	}
	m := primitive.NewMaterial([]byte("material"))
	wrapped, err := a.Wrap(rand.Reader, 1, binding, m)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := b.Unwrap(1, binding, wrapped); err != nil || !got.Equal(m) {
		t.Errorf("other Region key: %v", err)
	}
	token, err := a.SealToken(rand.Reader, "x", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.OpenToken("x", token); err != nil {
		t.Errorf("other token key: %v", err)
	}
	for step := range a.SealingStep() + 2 {
		x, errX := a.SealingKey(step)
		y, errY := b.SealingKey(step)
		if !bytes.Equal(x, y) || (errX == nil) != (errY == nil) {
			t.Errorf("other sealing key of step %d: %v, %v", step, errX, errY)
		}
	}
}

func TestKeystoreRequiresItsRootKey(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	for seed := range byte(3) {
		root := newRoot(t, seed)
		b, err := ring.Encode(root, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		loaded, err := keyring.Decode(b, root)
		if err != nil {
			t.Fatal(err)
		}
		checkSameRing(t, ring, loaded)
		if _, err := keyring.Decode(b, newRoot(t, seed+10)); !errors.Is(err, keyring.ErrKeystore) {
			t.Errorf("another root opens it: %v", err)
		}
	}
}

func TestKeystoreDetectsTampering(t *testing.T) {
	root := newRoot(t, 1)
	good, err := newRing(t, "us-east-1", 1).Encode(root, primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	checkRejected := func(name string, b []byte) {
		t.Helper()
		if _, err := keyring.Decode(b, root); !errors.Is(err, keyring.ErrKeystore) && !errors.Is(err, format.ErrNewer) {
			t.Errorf("%s: Decode returned %v, want ErrKeystore or ErrNewer", name, err)
		}
	}
	for i := range good {
		for _, mask := range []byte{1, 0x80} {
			changed := bytes.Clone(good)
			changed[i] ^= mask
			checkRejected(fmt.Sprintf("byte %d changed by %#x", i, mask), changed)
		}
		checkRejected(fmt.Sprintf("cut to %d", i), good[:i])
	}
	checkRejected("longer", append(bytes.Clone(good), 0))
	checkRejected("older", bytes.Replace(good, []byte("MERIDIANKEYS\x00\x01"), []byte("MERIDIANKEYS\x00\x00"), 1))
}

func TestNewerFormatError(t *testing.T) {
	root := newRoot(t, 1)
	b, err := newRing(t, "us-east-1", 1).Encode(root, primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	b = bytes.Replace(b, []byte("MERIDIANKEYS\x00\x01"), []byte("MERIDIANKEYS\x00\x03"), 1)
	if _, err := keyring.Decode(b, root); !errors.Is(err, format.ErrNewer) || !strings.Contains(err.Error(), "format 3") {
		t.Errorf("Decode returned %v, want ErrNewer that names format 3", err)
	}
}

func TestTwoFilesShareNoKey(t *testing.T) {
	root, ring := newRoot(t, 1), newRing(t, "us-east-1", 1)
	a, err := ring.Encode(root, primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	b, err := ring.Encode(root, primitivetest.Rand(2))
	if err != nil || bytes.Equal(a[46:], b[46:]) {
		t.Errorf("two files are sealed alike: %v", err)
	}
	if _, err := ring.Encode(root, strings.NewReader("short")); err == nil {
		t.Error("encoded without randomness")
	}
}

func TestCreateRootNeverOverwrites(t *testing.T) {
	path := filepath.Join(t.TempDir(), "root.key")
	first, err := keyring.CreateRoot(path, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := keyring.CreateRoot(path, rand.Reader); !errors.Is(err, fs.ErrExist) {
		t.Errorf("the second CreateRoot returned %v, want ErrExist", err)
	}
	loaded, err := keyring.LoadRoot(path)
	if err != nil || !loaded.Equal(first.Material) {
		t.Errorf("the first root is gone: %v", err)
	}
}

func TestBadRootKeys(t *testing.T) {
	good := "meridian-root-key 1\n" + strings.Repeat("ab", 32) + "\n"
	path := filepath.Join(t.TempDir(), "root.key")
	for name, text := range map[string]string{
		"empty": "", "newer": strings.Replace(good, " 1", " 2", 1), "cut": good[:len(good)-3] + "\n", "without its end": good[:len(good)-1],
		"not hexadecimal": strings.Replace(good, "ab", "xy", 1), "longer": good + "\n", "far longer": strings.Repeat(good, 1000),
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := keyring.LoadRoot(path); err == nil || strings.Contains(err.Error(), "abab") {
			t.Errorf("%s: LoadRoot returned %v, want an error that omits the file's content", name, err)
		}
	}
	if err := os.WriteFile(path, []byte(good), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := keyring.LoadRoot(path); err != nil {
		t.Error(err)
	}
}

// TestGoldenKeystore pins keystore format version 1, which must always remain readable.
func TestGoldenKeystore(t *testing.T) {
	const golden = "testdata/keystore-v1"
	again, err := newRing(t, "us-east-1", 1).Encode(newRoot(t, 1), primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	if *rewrite {
		if err := os.WriteFile(golden, again, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := keyring.Decode(b, newRoot(t, 1))
	if err != nil {
		t.Fatal(err)
	}
	checkSameRing(t, newRing(t, "us-east-1", 1), loaded)
	if !bytes.Equal(b, again) {
		t.Error("the format changed without its version")
	}
}

func FuzzDecode(f *testing.F) {
	root := newRoot(f, 1)
	good, err := newRing(f, "us-east-1", 1).Encode(root, primitivetest.Rand(1))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add(good[:60])
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := keyring.Decode(b, root); (err == nil) != bytes.Equal(b, good) {
			t.Fatalf("Decode returned %v, want accepted: %t", err, bytes.Equal(b, good))
		}
	})
}
