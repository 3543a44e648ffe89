package controlapi

import (
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

var update = flag.Bool("update", false, "regenerate openapi.json")

type object = map[string]any

// TestOpenAPIMatchesRoutesAndTypes generates the OpenAPI document from the route table and the Go
// types, and compares it with openapi.json. Descriptions come from comments and are not compared.
func TestOpenAPIMatchesRoutesAndTypes(t *testing.T) {
	g := generator{t: t, schemas: object{}, parsed: map[string][]*ast.File{}}
	text, err := json.MarshalIndent(g.document(), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("openapi.json", append(text, '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	var got, want object
	if err := json.Unmarshal(openAPI, &got); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &want); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(withoutDescriptions(got), withoutDescriptions(want)) {
		t.Error("openapi.json is out of date: run `go test ./cluster/operate/controlapi -run OpenAPI -update` and read the diff")
	}
}

func withoutDescriptions(o object) object {
	delete(o, "description")
	for _, v := range o {
		if child, ok := v.(object); ok {
			withoutDescriptions(child)
		}
	}
	return o
}

type generator struct {
	t       *testing.T
	schemas object
	parsed  map[string][]*ast.File // by import path
}

func (g generator) document() object {
	paths := map[string]object{}
	for _, rt := range new(Server).routes() {
		if paths[rt.path] == nil {
			paths[rt.path] = object{}
		}
		paths[rt.path][strings.ToLower(rt.method)] = g.operation(rt)
	}
	return object{
		"openapi": "3.0.3",
		"info": object{
			"title": "Meridian control API", "version": "1",
			"description": "Injects faults into a Meridian cluster and lists the requests that it received. Every POST and PUT needs " +
				"Content-Type: application/json, even without a body. The access code is required unless the development keys work.",
		},
		"servers":  []object{{"url": Prefix}},
		"security": []object{{}, {"accessCode": []string{}}},
		"paths":    paths,
		"components": object{
			"schemas":         g.schemas,
			"securitySchemes": object{"accessCode": object{"type": "http", "scheme": "bearer", "description": "The code printed by `meridian console`."}},
		},
	}
}

func (g generator) operation(rt route) object {
	content := func(t reflect.Type) object { return object{"application/json": object{"schema": g.schema(t)}} }
	success := object{"description": http.StatusText(rt.status)}
	if rt.out == reflect.TypeFor[stream]() {
		success["content"] = object{"application/x-ndjson": object{"schema": g.schema(reflect.TypeFor[StreamLine]())}}
	} else if rt.status != http.StatusNoContent {
		success["content"] = content(rt.out)
	}
	op := object{"operationId": rt.id, "summary": rt.summary, "responses": object{
		strconv.Itoa(rt.status): success, "default": object{"description": "Error", "content": content(reflect.TypeFor[Error]())},
	}}
	if rt.method == http.MethodPost || rt.method == http.MethodPut {
		op["requestBody"] = object{"required": true, "content": content(rt.in)}
	}
	var parameters []object
	add := func(name, in string) {
		parameters = append(parameters, object{"name": name, "in": in, "required": in == "path", "schema": object{"type": "string"}})
	}
	for _, m := range regexp.MustCompile(`\{(\w+)\}`).FindAllStringSubmatch(rt.path, -1) {
		add(m[1], "path")
	}
	for _, name := range rt.query {
		add(name, "query")
	}
	if parameters != nil {
		op["parameters"] = parameters
	}
	return op
}

func (g generator) schema(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case reflect.TypeFor[json.RawMessage](), reflect.TypeFor[none](), reflect.TypeFor[map[string]any]():
		return object{"type": "object"}
	case reflect.TypeFor[newRule]():
		return g.schema(reflect.TypeFor[rules.Rule]())
	case reflect.TypeFor[rules.Delay]():
		return object{"oneOf": []object{{"type": "string"}, {"type": "object"}}}
	}
	if t.Kind() != reflect.Pointer && t.Implements(reflect.TypeFor[json.Marshaler]()) {
		g.t.Fatalf("%v has its own JSON encoding: describe it in generator.schema", t)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return g.schema(t.Elem())
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Int, reflect.Int64, reflect.Uint32, reflect.Uint64:
		return object{"type": "integer", "format": "int64"}
	case reflect.Float64:
		return object{"type": "number", "format": "double"}
	case reflect.Slice:
		return object{"type": "array", "items": g.schema(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": g.schema(t.Elem())}
	case reflect.Struct:
		name := t.Name()
		switch pkg := path.Base(t.PkgPath()); pkg {
		case "controlapi", "rules":
		case "lagprofile":
			name = "Lag" + name
		case "adminapi": // generated clients use the names of the schemas
			name = "Control" + name
		default: // type names repeat across packages
			name = strings.ToUpper(pkg[:1]) + pkg[1:] + name
		}
		if g.schemas[name] == nil {
			g.schemas[name] = object{} // ends the recursion of a type that contains itself
			g.schemas[name] = g.structSchema(t)
		}
		return object{"$ref": "#/components/schemas/" + name}
	default:
		g.t.Fatalf("cannot describe the type %v", t)
		return nil
	}
}

func (g generator) structSchema(t reflect.Type) object {
	comments, properties := g.comments(t), object{}
	var required []string
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "-" || !f.IsExported() || (f.Anonymous && name == "") {
			continue
		}
		if name == "" {
			name = f.Name
		}
		s := g.schema(f.Type)
		if text := comments[f.Name]; text != "" && s["$ref"] == nil {
			s["description"] = text
		}
		isRule := t == reflect.TypeFor[rules.Rule]()
		switch {
		case isRule && (name == "operation" || name == "region"): // see newRule
			delete(s, "type")
			s["oneOf"] = []object{{"type": "string"}, {"type": "array", "items": object{"type": "string"}}}
		case isRule && name == "effect":
			s["enum"] = rules.Effects()
		case isRule && (name == "id" || name == "hits" || name == "expired" || name == "atStart"):
			s["readOnly"] = true
		}
		if properties[name] = s; options == "" {
			required = append(required, name)
		}
	}
	s := object{"type": "object", "description": comments[""], "properties": properties}
	if required != nil {
		s["required"] = required
	}
	return s
}

// comments returns the comments of a struct's fields by field name, and its own under "".
func (g generator) comments(t reflect.Type) map[string]string {
	comments := map[string]string{}
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, file := range g.parse(t.PkgPath()) {
		for _, d := range file.Decls {
			decl, ok := d.(*ast.GenDecl)
			if !ok || decl.Tok != token.TYPE || decl.Specs[0].(*ast.TypeSpec).Name.Name != t.Name() {
				continue
			}
			comments[""] = oneLine(decl.Doc.Text())
			for _, f := range decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType).Fields.List {
				for _, name := range f.Names {
					comments[name.Name] = oneLine(f.Doc.Text() + f.Comment.Text())
				}
			}
		}
	}
	return comments
}

// parse returns the syntax trees of one of this module's packages.
func (g generator) parse(importPath string) []*ast.File {
	if files, ok := g.parsed[importPath]; ok {
		return files
	}
	dir := filepath.Join("../../..", strings.TrimPrefix(importPath, "github.com/meridian-kms/meridian/"))
	entries, err := os.ReadDir(dir)
	if err != nil {
		g.t.Fatal(err)
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".go" {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, e.Name()), nil, parser.ParseComments)
		if err != nil {
			g.t.Fatal(err)
		}
		g.parsed[importPath] = append(g.parsed[importPath], file)
	}
	return g.parsed[importPath]
}
