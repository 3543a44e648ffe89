package main

import (
	"bytes"
	"fmt"
	"strings"
)

// errors generates the error code constants and the function that identifies server errors.
func (g *generator) errors(out *bytes.Buffer) error {
	fmt.Fprintf(out, "// Codes of the errors that the service model declares.\nconst (\n")
	var serverErrors []string
	g.Shapes.each(func(name string, s shape) {
		if !s.Exception {
			return
		}
		fmt.Fprintf(out, "%s = %q\n", name, name)
		if s.Fault {
			serverErrors = append(serverErrors, name)
		}
	})
	fmt.Fprintf(out, ")\n\n")
	if len(serverErrors) == 0 {
		return fmt.Errorf("the service model marks no error as a server error")
	}
	fmt.Fprintf(out, "// isServerError reports whether the service model marks code as a server error.\n")
	fmt.Fprintf(out, "func isServerError(code string) bool {\n")
	fmt.Fprintf(out, "switch code {\ncase %s:\nreturn true\n}\nreturn false\n}\n", strings.Join(serverErrors, ", "))
	return nil
}
