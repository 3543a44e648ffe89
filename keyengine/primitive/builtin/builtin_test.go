package builtin_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

func TestEverySpecHasAProvider(t *testing.T) {
	set := builtin.Set()
	for _, s := range keyspec.All() {
		if _, ok := set.Lookup(s.Name); !ok {
			t.Errorf("%s has no provider", s.Name)
		}
	}
	if n := len(builtin.Providers()); n == 0 || n > len(keyspec.All()) {
		t.Errorf("%d providers", n)
	}
}
