package main

import (
	"fmt"
	"go/types"
	"strings"
)

// expr renders t as Go source for the API snapshot, which declares the types of all the module's
// packages in one package, under prefixed names. It queues the module's defined types that t mentions
// for declaration, and records imports for the others.
func (f *flattener) expr(t types.Type) string {
	switch t := t.(type) {
	case *types.Alias:
		if f.external(t.Obj()) {
			return f.imported(t.Obj()) + f.typeArgs(t.TypeArgs())
		}
		return f.expr(t.Rhs())
	case *types.Named:
		switch obj := t.Obj(); {
		case obj.Pkg() == nil: // error or comparable
			return obj.Name()
		case f.external(obj):
			return f.imported(obj) + f.typeArgs(t.TypeArgs())
		}
		f.enqueue(t)
		return f.name(t.Obj()) + f.typeArgs(t.TypeArgs())
	case *types.Basic:
		if t.Kind() == types.UnsafePointer {
			f.imports["unsafe"] = true
		}
		return t.String()
	case *types.TypeParam:
		return paramName(t)
	case *types.Pointer:
		return "*" + f.expr(t.Elem())
	case *types.Slice:
		return "[]" + f.expr(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), f.expr(t.Elem()))
	case *types.Map:
		return "map[" + f.expr(t.Key()) + "]" + f.expr(t.Elem())
	case *types.Chan:
		keyword := map[types.ChanDir]string{types.SendRecv: "chan", types.SendOnly: "chan<-", types.RecvOnly: "<-chan"}
		return keyword[t.Dir()] + " (" + f.expr(t.Elem()) + ")"
	case *types.Signature:
		return "func" + f.signature(t)
	case *types.Interface:
		if isSealed(t) { // one placeholder stands for all unexported methods
			return f.iface(t, []string{"sealed()"})
		}
		return f.iface(t, nil)
	case *types.Struct:
		return f.structExpr(t)
	case *types.Union:
		return f.unionExpr(t)
	}
	panic(fmt.Sprintf("unexpected type %T", t))
}

// structExpr renders an unnamed struct type. Unexported fields keep only their types and tags.
func (f *flattener) structExpr(t *types.Struct) string {
	var fields []string
	for i := range t.NumFields() {
		name := "_"
		if t.Field(i).Exported() {
			name = t.Field(i).Name()
		}
		fields = append(fields, fmt.Sprintf("%s %s %q", name, f.expr(t.Field(i).Type()), t.Tag(i)))
	}
	return "struct{" + strings.Join(fields, "; ") + "}"
}

// unionExpr renders the union in a type constraint.
func (f *flattener) unionExpr(t *types.Union) string {
	var terms []string
	for term := range t.Terms() {
		s := f.expr(term.Type())
		if term.Tilde() {
			s = "~" + s
		}
		terms = append(terms, s)
	}
	return strings.Join(terms, " | ")
}

func (f *flattener) imported(obj types.Object) string {
	f.imports[obj.Pkg().Path()] = true
	return importName(obj.Pkg().Path()) + "." + obj.Name()
}

// iface renders an interface's exported methods and type constraints after the given elements.
func (f *flattener) iface(t *types.Interface, elements []string) string {
	for m := range t.Methods() {
		if m.Exported() {
			elements = append(elements, m.Name()+f.signature(m.Signature()))
		}
	}
	for embedded := range t.EmbeddedTypes() {
		if u, ok := embedded.Underlying().(*types.Interface); !ok || !u.IsMethodSet() {
			elements = append(elements, f.expr(embedded))
		}
	}
	return "interface{" + strings.Join(elements, "; ") + "}"
}

// signature renders parameters and results without their names.
func (f *flattener) signature(sig *types.Signature) string {
	var params, results []string
	for v := range sig.Params().Variables() {
		params = append(params, f.expr(v.Type()))
	}
	if last := len(params) - 1; sig.Variadic() {
		params[last] = "..." + strings.TrimPrefix(params[last], "[]")
	}
	for v := range sig.Results().Variables() {
		results = append(results, f.expr(v.Type()))
	}
	s := "(" + strings.Join(params, ", ") + ")"
	switch len(results) {
	case 0:
		return s
	case 1:
		return s + " " + results[0]
	}
	return s + " (" + strings.Join(results, ", ") + ")"
}

// paramName names a type parameter by position, since a method may use other names than its type.
func paramName(p *types.TypeParam) string { return fmt.Sprintf("T%d", p.Index()) }

func paramNames(list *types.TypeParamList) string {
	var names []string
	for p := range list.TypeParams() {
		names = append(names, paramName(p))
	}
	return bracket(names)
}

func (f *flattener) typeParams(list *types.TypeParamList) string {
	var params []string
	for p := range list.TypeParams() {
		params = append(params, paramName(p)+" "+f.expr(p.Constraint()))
	}
	return bracket(params)
}

func (f *flattener) typeArgs(list *types.TypeList) string {
	var args []string
	for t := range list.Types() {
		args = append(args, f.expr(t))
	}
	return bracket(args)
}

func bracket(items []string) string {
	if len(items) == 0 {
		return ""
	}
	return "[" + strings.Join(items, ", ") + "]"
}
