package region_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestAllOperationsImplemented checks that every operation in the service model has a handler.
func TestAllOperationsImplemented(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	n := 0
	for op := range kmsapi.Operations() {
		n++
		if !fx.implements(t, op) {
			t.Errorf("%s is not supported", op.Name)
		}
	}
	if n != 56 {
		t.Errorf("%d operations: docs/differences.md says 56", n)
	}
}

// implements sends an empty request for op and reports whether the result is anything but "not
// supported".
func (fx *fixture) implements(t *testing.T, op *kmsapi.Operation) bool {
	t.Helper()
	call := &kmsapi.Call{RequestID: "ask-" + op.Name, Caller: kmsapi.Principal{
		Account: "000000000000", ARN: "arn:aws:iam::000000000000:root", AccessKeyID: "test",
	}}
	_, err := fx.nodes[0].Dispatch(t.Context(), op, call, emptyInput(op))
	var got *kmsapi.Error
	return !errors.As(err, &got) || *got != *kmsapi.Errorf(kmsapi.UnsupportedOperationException, "%s is not supported.", op.Name)
}

// emptyInput returns a request whose scalar fields are all set to zero values. Handlers rely on
// validation, which this test skips, to guarantee that required fields are non-nil.
func emptyInput(op *kmsapi.Operation) kmsapi.Input {
	in := op.New()
	members := reflect.ValueOf(in).Elem()
	for _, m := range members.Fields() {
		if m.Kind() == reflect.Pointer && m.Type().Elem().Kind() != reflect.Struct {
			m.Set(reflect.New(m.Type().Elem()))
		}
	}
	return in
}
