package clusterflags

import (
	"fmt"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestScopeOfLargeFileCoversWholeAccount(t *testing.T) {
	const fit = maxScopeBytes / (36 + len(`"",`))
	file := new(seed.File)
	for i := range fit + 1 {
		file.Keys = append(file.Keys, seed.Key{Region: "us-east-1", Account: seed.DefaultAccount, ID: fmt.Sprintf("%036d", i)})
	}
	names := namesOf(file)
	held := func() []string { return names.scope().Names["us-east-1"][seed.DefaultAccount] }
	if got := held(); !slices.Equal(got, []string{adminapi.AnyName}) {
		t.Errorf("beyond the limit, the scope has %d names", len(got))
	}
	names.release("us-east-1", seed.DefaultAccount, []string{file.Keys[0].ID})
	if got := held(); len(got) != fit || !slices.IsSorted(got) {
		t.Errorf("at the limit, the scope has %d names, want %d in order", len(got), fit)
	}
}
