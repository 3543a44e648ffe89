package nodetest

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"
)

// TestTearKeepsWriteOrder checks that the meta pages change only if every data sector was written.
func TestTearKeepsWriteOrder(t *testing.T) {
	meta := 2 * os.Getpagesize()
	before := bytes.Repeat([]byte{1}, meta+2*sectorSize)
	after := bytes.Repeat([]byte{2}, meta+3*sectorSize)
	outcomes := map[[4]byte]bool{}
	for seed := range uint64(200) {
		file := (&tear{kept: 50, rand: rand.New(rand.NewPCG(seed, 0))}).apply(before, after)
		outcome := [4]byte{file[0], file[meta], file[meta+sectorSize], file[meta+2*sectorSize]}
		if outcome[0] == 2 && !bytes.Equal(file, after) {
			t.Fatalf("seed %d: the transaction is committed without its data: %v", seed, outcome)
		}
		outcomes[outcome] = true
	}
	if len(outcomes) != 9 {
		t.Errorf("got %v, want every subset of three sectors, and the commit", outcomes)
	}
}

func TestDamageChangesContent(t *testing.T) {
	content := make([]byte, 8000)
	copy(content[5000:], bytes.Repeat([]byte{7}, 1000))
	for seed := range uint64(100) {
		damaged, change := damage(bytes.Clone(content), rand.New(rand.NewPCG(seed, 0)))
		if bytes.Equal(damaged, content) || !bytes.Equal(damaged[:4096], content[:4096]) {
			t.Errorf("seed %d missed the used part of the file: %s", seed, change)
		}
	}
}
