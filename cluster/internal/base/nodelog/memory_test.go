package nodelog

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReadOmitsMemory(t *testing.T) {
	const report = `SIGABRT: abort
keyring.(*Ring).wrap(0xc000012345, {{0xde, 0xad, ...}, 0x20?}, _)
	keyring/wrap.go:12 +0x21
rax    0xdeadbeef
r8     0x0
`
	const want = `SIGABRT: abort
keyring.(*Ring).wrap(...)
	keyring/wrap.go:12 +0x21
`
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, []byte(report), 0o600); err != nil {
		t.Fatal(err)
	}
	got, _, err := read(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
