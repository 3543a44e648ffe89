package settings_test

import (
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
	"github.com/meridian-kms/meridian/region/layout"
)

func names(list []settings.Setting) (all []string) {
	for _, s := range list {
		all = append(all, s.Name)
	}
	return all
}

func TestEveryFieldIsDeclared(t *testing.T) {
	var fields []string
	for f := range reflect.TypeFor[layout.Cluster]().Fields() {
		fields = append(fields, f.Name)
	}
	declared := names(settings.Fields())
	slices.Sort(fields)
	slices.Sort(declared)
	if !slices.Equal(fields, declared) {
		t.Errorf("cluster.json has the fields\n%q, but settings.Fields declares\n%q", fields, declared)
	}
}

func TestEveryFileIsDeclared(t *testing.T) {
	notSettings := []string{
		"cluster.json", "hsm", // the fields, and simulated hardware
		"watermarks",                                                                  // part of the nodes' state
		"authority.key", "authority.pem", "joined.pem", "session.key", "console.code", // generated secrets
		"supervisor.json", "supervisor.log", "front.pid", "front.log", // processes
	}
	dir := layout.Dir("data")
	files := []string{dir.StartRules()}
	for _, method := range reflect.ValueOf(dir).Methods() {
		if path, ok := method.Interface().(func() string); ok {
			files = append(files, path())
		}
	}
	for _, file := range files {
		if !slices.Contains(append(names(settings.Files()), notSettings...), filepath.Base(file)) {
			t.Errorf("settings.Files does not say what a restart, a copy and a restore do with %s", file)
		}
	}
}
