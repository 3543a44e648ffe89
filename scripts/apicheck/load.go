package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// module is the type information of a Go module.
type module struct {
	path     string
	public   []*types.Package // packages that other modules can import, sorted by path
	importer types.Importer   // resolves the module's packages and their dependencies
}

// loadModule reads the compiler's export data for the module in dir. It compiles only packages that
// are missing from the build cache.
func loadModule(dir string) (*module, error) {
	var stderr bytes.Buffer
	const fields = "-json=ImportPath,Name,Export,Module,DepOnly,GoFiles"
	cmd := exec.Command("go", "list", "-buildvcs=false", "-deps", "-export", fields, "./...")
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w\n%s", dir, err, &stderr)
	}
	m := &module{}
	exportFiles := map[string]string{}
	var public []string
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p struct {
			ImportPath, Name, Export string
			Module                   struct{ Path string }
			DepOnly                  bool
			GoFiles                  []string
		}
		if err := d.Decode(&p); err != nil {
			return nil, err
		}
		exportFiles[p.ImportPath] = p.Export
		importable := p.Name != "main" && len(p.GoFiles) > 0 && !strings.Contains(p.ImportPath+"/", "/internal/")
		if importable && !p.DepOnly {
			m.path = p.Module.Path
			public = append(public, p.ImportPath)
		}
	}
	m.importer = importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		if exportFiles[path] == "" {
			return nil, fmt.Errorf("the released API uses %s, but the module no longer imports it", path)
		}
		return os.Open(exportFiles[path])
	})
	slices.Sort(public)
	for _, path := range public {
		pkg, err := m.importer.Import(path)
		if err != nil {
			return nil, err
		}
		m.public = append(m.public, pkg)
	}
	return m, nil
}
