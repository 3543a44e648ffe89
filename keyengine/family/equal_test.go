package family

import (
	"reflect"
	"testing"
)

// TestRecordEqualCoversEveryField changes each field of a record in turn, so that it fails if a new
// field is not added to Equal.
func TestRecordEqualCoversEveryField(t *testing.T) {
	newRecord := func() *Record {
		return &Record{Members: []Member{{Init: &Init{}}}, Materials: []Material{{}}, Handoff: &Handoff{}, PendingSince: &Version{}}
	}
	changed, same := newRecord(), newRecord()
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer:
			walk(path, v.Elem())
			return
		case reflect.Struct:
			for i := range v.NumField() {
				if f := v.Type().Field(i); f.IsExported() {
					walk(path+"."+f.Name, v.Field(i))
				}
			}
			return
		case reflect.Slice:
			if v.Len() > 0 {
				walk(path+"[0]", v.Index(0))
			}
			old := reflect.ValueOf(v.Interface())
			v.Set(reflect.MakeSlice(v.Type(), v.Len()+1, v.Len()+1))
			defer v.Set(old)
		case reflect.Array:
			walk(path+"[0]", v.Index(0))
			return
		case reflect.String:
			v.SetString("other")
			defer v.SetString("")
		case reflect.Bool:
			v.SetBool(true)
			defer v.SetBool(false)
		default:
			one := reflect.ValueOf(1).Convert(v.Type())
			v.Set(one)
			defer v.SetZero()
		}
		if changed.Equal(same) || same.Equal(changed) {
			t.Errorf("Equal ignores a difference in %s", path)
		}
	}
	walk("Shared", reflect.ValueOf(changed))
	if !changed.Equal(same) {
		t.Errorf("%+v differs from %+v", changed, same)
	}
}
