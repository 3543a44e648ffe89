package keyring_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

func newStore(t *testing.T, ring *keyring.Ring) keyring.Store {
	t.Helper()
	dir := t.TempDir()
	s := keyring.Store{Root: filepath.Join(dir, "root.key"), Keystore: filepath.Join(dir, "keystore")}
	if err := s.Create(ring, rand.Reader); err != nil {
		t.Fatal(err)
	}
	return s
}

// files is a snapshot of a Store's root key file and keystore.
type files struct{ root, keystore []byte }

func read(t *testing.T, s keyring.Store) (f files) {
	t.Helper()
	var errs [2]error
	f.root, errs[0] = os.ReadFile(s.Root)
	f.keystore, errs[1] = os.ReadFile(s.Keystore)
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f files) write(t *testing.T, s keyring.Store) {
	t.Helper()
	if err := errors.Join(os.WriteFile(s.Root, f.root, 0o600), os.WriteFile(s.Keystore, f.keystore, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestStore(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	s := newStore(t, ring)
	for _, step := range []uint64{0, 5} {
		if err := ring.AdvanceTo(step); err != nil {
			t.Fatal(err)
		}
		if err := s.Save(ring, rand.Reader); err != nil {
			t.Fatal(err)
		}
		opened, err := s.Open()
		if err != nil {
			t.Fatal(err)
		}
		checkSameRing(t, ring, opened)
	}
	for _, path := range []string{s.Root, s.Keystore} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatalf("Stat: %v", err)
		}
		if info.Mode() != 0o600 {
			t.Errorf("%s has mode %v, want -rw-------", path, info.Mode())
		}
	}
	entries, err := os.ReadDir(filepath.Dir(s.Root))
	if err != nil || len(entries) != 2 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
	if err := s.Create(ring, rand.Reader); !errors.Is(err, fs.ErrExist) {
		t.Errorf("a second ring in the same place: %v", err)
	}
	if err := s.Erase(); err != nil {
		t.Fatal(err)
	}
	if entries, err = os.ReadDir(filepath.Dir(s.Root)); err != nil || len(entries) != 0 {
		t.Errorf("after Erase: %v, %v", entries, err)
	}
}

// TestOldKeystoresAreUnreadable checks that the current root key cannot decrypt earlier keystores,
// which the file system may have retained.
func TestOldKeystoresAreUnreadable(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	s := newStore(t, ring)
	earlier := []files{read(t, s)}
	for range 3 {
		if err := s.Save(ring, rand.Reader); err != nil {
			t.Fatal(err)
		}
		now := read(t, s)
		for i, f := range earlier {
			files{now.root, f.keystore}.write(t, s)
			if _, err := s.Open(); !errors.Is(err, keyring.ErrKeystore) {
				t.Errorf("the root of %d saves opens the keystore of %d: %v", len(earlier), i, err)
			}
		}
		now.write(t, s)
		earlier = append(earlier, now)
	}
}

// TestStoreAfterCrash repeatedly simulates a crash between the two writes of Save. The ring must
// load each time, and later root keys must not decrypt the keystore from the crash.
func TestStoreAfterCrash(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	s := newStore(t, ring)
	for step := range uint64(4) {
		before := read(t, s)
		if err := errors.Join(ring.AdvanceTo(step), s.Save(ring, rand.Reader)); err != nil {
			t.Fatal(err)
		}
		torn := files{before.root, read(t, s).keystore}
		torn.write(t, s)
		opened, err := s.Open()
		if err != nil {
			t.Fatalf("after a crash in save %d: %v", step, err)
		}
		checkSameRing(t, ring, opened)
		if err := s.Save(ring, rand.Reader); err != nil {
			t.Fatal(err)
		}
		now := read(t, s)
		files{now.root, torn.keystore}.write(t, s)
		if _, err := s.Open(); !errors.Is(err, keyring.ErrKeystore) {
			t.Errorf("the keystore of the crash opens after the next save: %v", err)
		}
		now.write(t, s)
	}
}

// TestKilledInEachSave checks that the ring survives consecutive crashes at every write of Save.
func TestKilledInEachSave(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	s := newStore(t, ring)
	left := []files{read(t, s)}
	for kills := range 4 {
		var next []files
		s.OnWrite = func(string) { next = append(next, read(t, s)) }
		for _, f := range left {
			f.write(t, s)
			if err := s.Save(ring, rand.Reader); err != nil {
				t.Fatalf("after %d kills: %v", kills, err)
			}
		}
		left = next
	}
}

// TestOldRootsAreOverwritten reads a replaced root key file through an open descriptor and checks
// that it was zeroed.
func TestOldRootsAreOverwritten(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	s := newStore(t, ring)
	for _, end := range []func() error{func() error { return s.Save(ring, rand.Reader) }, s.Erase} {
		old, err := os.Open(s.Root)
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		if err := end(); err != nil {
			t.Fatal(err)
		}
		text := make([]byte, 200)
		n, _ := old.ReadAt(text, 0)
		if n == 0 || !bytes.Equal(text[:n], make([]byte, n)) {
			t.Errorf("%d bytes of the old root are %q", n, text[:n])
		}
	}
}

// TestInterruptedSaveIsErased checks that Sweep and Erase zero the temporary file of an interrupted
// Save, which could otherwise expose keys that are destroyed later.
func TestInterruptedSaveIsErased(t *testing.T) {
	for _, at := range []string{"save keystore", "save root.key"} {
		for end, want := range map[string]int{"Sweep": 2, "Erase": 0} {
			ring := newRing(t, "us-east-1", 1)
			s, dir := newStore(t, ring), t.TempDir()
			s.OnWrite = func(op string) {
				if op == at {
					if err := os.CopyFS(dir, os.DirFS(filepath.Dir(s.Root))); err != nil {
						t.Error(err)
					}
				}
			}
			if err := s.Save(ring, rand.Reader); err != nil {
				t.Fatal(err)
			}
			killed := keyring.Store{Root: filepath.Join(dir, "root.key"), Keystore: filepath.Join(dir, "keystore")}
			parts, err := filepath.Glob(filepath.Join(dir, "*.tmp-*"))
			if err != nil || len(parts) != 1 {
				t.Fatalf("killed at %q, it left %q, %v", at, parts, err)
			}
			part, err := os.Open(parts[0])
			if err != nil {
				t.Fatal(err)
			}
			defer part.Close()
			if want > 0 {
				err = errors.Join(os.Chmod(killed.Root, 0o600), os.Chmod(killed.Keystore, 0o600), killed.Sweep()) // os.CopyFS does not preserve file modes
				opened, otherErr := killed.Open()
				if err = errors.Join(err, otherErr); err == nil {
					checkSameRing(t, ring, opened)
				}
			} else {
				err = killed.Erase()
			}
			if err != nil {
				t.Errorf("killed at %q, %s: %v", at, end, err)
			}
			if files, err := os.ReadDir(dir); err != nil || len(files) != want {
				t.Errorf("killed at %q, after %s there is %v, %v", at, end, files, err)
			}
			if text, err := io.ReadAll(part); err != nil || len(text) == 0 || !bytes.Equal(text, make([]byte, len(text))) {
				t.Errorf("killed at %q, after %s its bytes are %.40q, %v", at, end, text, err)
			}
		}
	}
}

func TestOpenRejectsLoosePermissions(t *testing.T) {
	s := newStore(t, newRing(t, "us-east-1", 1))
	for _, path := range []string{s.Root, s.Keystore} {
		for _, mode := range []fs.FileMode{0o640, 0o604} {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Open(); err == nil || !strings.Contains(err.Error(), "0600") {
				t.Errorf("%s of mode %v: %v", path, mode, err)
			}
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := (keyring.Store{Root: s.Root, Keystore: filepath.Dir(s.Root)}).Open(); err == nil {
		t.Error("Open accepted a directory as the keystore")
	}
	if err := os.Remove(s.Keystore); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Open(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no keystore: %v", err)
	}
}

func TestFailedCreateLeavesNoRootKey(t *testing.T) {
	ring, err := keyring.New("cluster", "us-east-1", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	s := keyring.Store{Root: filepath.Join(dir, "root.key"), Keystore: filepath.Join(dir, "missing", "keystore")}
	if err := s.Create(ring, rand.Reader); err == nil {
		t.Fatal("Create succeeded in a missing directory")
	}
	s.Keystore = filepath.Join(dir, "keystore")
	if err := s.Create(ring, rand.Reader); err != nil {
		t.Errorf("second attempt: %v", err)
	}
}

func TestSweepTreatsNamesLiterally(t *testing.T) {
	dir := t.TempDir()
	s := keyring.Store{Root: filepath.Join(dir, "root[1]"), Keystore: filepath.Join(dir, "keystore")}
	own, other := s.Root+".tmp-1", filepath.Join(dir, "root1.tmp-1")
	for _, path := range []string{own, other} {
		if err := os.WriteFile(path, []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Sweep(); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 1 || left[0].Name() != filepath.Base(other) {
		t.Errorf("Sweep left %v, want only %s", left, filepath.Base(other))
	}
}

// The mode stops only a user other than root.
func TestReadOnlyFilesAreReplacedAndErased(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	s := newStore(t, ring)
	save := func() error { return s.Save(ring, rand.Reader) }
	for i, step := range []func() error{s.CheckWritable, save, s.Erase} {
		if err := errors.Join(os.Chmod(s.Root, 0o400), os.Chmod(s.Keystore, 0o400)); err != nil {
			t.Fatal(err)
		}
		if err := step(); err != nil {
			t.Errorf("step %d: %v", i, err)
		}
	}
}
