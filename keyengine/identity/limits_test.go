package identity

import (
	"fmt"
	"strings"
	"testing"
)

func TestNestedAliasesAreRejectedBeforeExpansion(t *testing.T) {
	file := []byte("accounts:\n- &a\n  id: \"111122223333\"\n  users: [&u {name: u}" + strings.Repeat(", *u", 999) + "]\n" + strings.Repeat("- *a\n", 999))
	var err error
	allocs := testing.AllocsPerRun(1, func() { _, err = Parse(file) })
	if err == nil || !strings.Contains(err.Error(), "aliases expand to more than") || allocs > 10*float64(len(file)) {
		t.Errorf("%v allocations for %d bytes: %v", allocs, len(file), err)
	}
}

func TestManyNamesAreNotSortedForAHint(t *testing.T) {
	names := map[string]bool{}
	for i := range maxPerAccount {
		names[fmt.Sprint(i)] = true
	}
	if allocs := testing.AllocsPerRun(1, func() { knownNames(names) }); allocs > 0 {
		t.Errorf("%v allocations for each unknown name", allocs)
	}
}
