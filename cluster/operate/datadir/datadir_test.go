package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestJoinedMachineWithGlobCharactersInPath(t *testing.T) {
	const name = "us-east-1/4"
	d := layout.Dir(filepath.Join(t.TempDir(), "run[1]"))
	if err := os.MkdirAll(string(d.Node(name)), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := layout.WriteNode(d.Node(name), layout.NodeFile{Format: layout.Format, Name: name}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(d.JoinedCert(), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := JoinedNode(d); got != name || err != nil {
		t.Errorf("joined = %q, %v; want %q, nil", got, err, name)
	}
	aside, err := MoveJoinedAside(d)
	if err != nil {
		t.Fatal(err)
	}
	if !Exists(layout.Dir(aside).Node(name).NodeFile()) {
		t.Errorf("setAside did not move the node to %s", aside)
	}
}

func TestDiscardKeepsFilesThatItCannotErase(t *testing.T) {
	dir := t.TempDir()
	// A directory in place of the root key makes erasing it fail.
	file := filepath.Join(layout.NodeDir(dir).Ring().Root, "file")
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Erase(dir); err == nil || !Exists(file) {
		t.Errorf("discard returned %v and kept the file: %t; want an error and true", err, Exists(file))
	}
}
