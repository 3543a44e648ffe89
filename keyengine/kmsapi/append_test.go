package kmsapi

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"
)

// TestAppendIsJSON compares Append with encoding/json on randomly filled requests and responses.
func TestAppendIsJSON(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	texts := []string{"", "alias/a b", `"\` + "\n\x00\x7f", "<&>", "ключ\u2028", "half a \xff", "arn:aws:kms:us-east-1:000000000000:key/1"}
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case reflect.Struct:
			for _, f := range v.Fields() {
				if r.IntN(3) > 0 {
					fill(f)
				}
			}
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), r.IntN(4), 4))
			for i := range v.Len() {
				fill(v.Index(i))
			}
		case reflect.Map:
			v.Set(reflect.ValueOf(map[string]string{texts[r.IntN(len(texts))]: "b", "a": texts[r.IntN(len(texts))]}))
		case reflect.String:
			v.SetString(texts[r.IntN(len(texts))])
		case reflect.Bool:
			v.SetBool(r.IntN(2) > 0)
		case reflect.Int32, reflect.Int64:
			v.SetInt(int64(r.Int32()) - 1<<30)
		case reflect.Uint8:
			v.SetUint(r.Uint64N(256))
		default:
			t.Fatalf("unsupported type %s in the service model", v.Type())
		}
	}
	for shape := range structures {
		for range 50 {
			v := reflect.New(shape)
			fill(v.Elem())
			var want bytes.Buffer
			e := json.NewEncoder(&want)
			e.SetEscapeHTML(false)
			if err := e.Encode(v.Interface()); err != nil {
				t.Fatal(err)
			}
			if got, ok := Append([]byte("before "), v.Interface()); !ok || string(got)+"\n" != "before "+want.String() {
				t.Fatalf("%s: %t\n%s\nencoding/json writes\n%s", shape, ok, got, want.String())
			}
		}
	}
	for _, other := range []any{nil, (*CreateKeyResponse)(nil), json.RawMessage(`{}`), new(int), CreateKeyResponse{}} {
		if got, ok := Append(nil, other); ok {
			t.Errorf("%T is written as %s", other, got)
		}
	}
}
