// Command kmsgen generates the _gen.go files of package kmsapi.
//
// Its only input is model.json, a copy of AWS's published KMS service model without the
// documentation. The output is deterministic, and each file records the model's SHA-256. Run it
// with go generate in keyengine/kmsapi:
//
//	kmsgen                                      generate from ./model.json
//	kmsgen -import MODEL -paginators FILE       first update ./model.json from AWS's files
//
// It writes only to the directory given by -dir.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// modelFile is the name of the service model file in the kmsapi directory.
const modelFile = "model.json"

func main() {
	dir := flag.String("dir", ".", "directory of package kmsapi")
	source := flag.String("import", "", "update model.json from this service-2.json file before generating")
	paginators := flag.String("paginators", "", "paginators file for the model given by -import")
	flag.Parse()
	if err := run(*dir, *source, *paginators); err != nil {
		fmt.Fprintln(os.Stderr, "kmsgen:", err)
		os.Exit(1)
	}
}

// run regenerates package kmsapi in dir from the model file there. If source is set, it first replaces
// that file with one imported from source, a service-2.json, and its paginators file.
func run(dir, source, paginators string) error {
	path := filepath.Join(dir, modelFile)
	if source != "" {
		stripped, err := importModel(source, paginators)
		if err != nil {
			return fmt.Errorf("import %s: %w", source, err)
		}
		if err := os.WriteFile(path, stripped, 0o644); err != nil {
			return err
		}
	}
	input, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	files, err := generate(input)
	if err != nil {
		return fmt.Errorf("generate from %s: %w", path, err)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := os.WriteFile(filepath.Join(dir, name), files[name], 0o644); err != nil {
			return err
		}
	}
	return nil
}
