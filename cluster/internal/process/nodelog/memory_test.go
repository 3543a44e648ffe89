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
000000c000012340: 74657263 65732061  00000000 00000000  a secret........
 *(object+8) = 0xdeadbeef <==
level=ERROR stack="keyring.wrap({0xde, 0xad})\n\tkeyring/wrap.go:12 +0x21\n"
`
	const want = `SIGABRT: abort
keyring.(*Ring).wrap(...)
	keyring/wrap.go:12 +0x21
level=ERROR stack="keyring.wrap(...)\n\tkeyring/wrap.go:12 +0x21\n"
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
