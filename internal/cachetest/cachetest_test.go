package cachetest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCompactKeepsEveryInput(t *testing.T) {
	const (
		log  = "# test log\nopen a\nstat a\nopen a\nchdir /x\nopen a\nopen a\nchdir /y\nchdir /x\nstat a\n"
		want = "# test log\nopen a\nstat a\nchdir /x\nopen a\nchdir /y\nchdir /x\nstat a\n"
	)
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := compact(path); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if err := compact(""); err != nil {
		t.Errorf("without a log: %v", err)
	}
}
