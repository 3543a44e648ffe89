package datadir

import (
	"path/filepath"
	"reflect"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// TestEveryPathOfLayoutIsOwned fails for a new file of the data directory that a purge would leave behind.
func TestEveryPathOfLayoutIsOwned(t *testing.T) {
	const dir = "data"
	node := clusterContents().below("us-east-1").below("1")
	for receiver, c := range map[any]*contents{layout.Dir(dir): clusterContents(), layout.NodeDir(dir): node} {
		for method, value := range reflect.ValueOf(receiver).Methods() {
			path, ok := value.Interface().(func() string)
			if ok && filepath.Dir(path()) == dir && !c.owns(filepath.Base(path())) {
				t.Errorf("%T.%s is %s, which clusterContents lacks", receiver, method.Name, path())
			}
		}
	}
}
