package sdktest

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// compare checks the recorded coverage against the service model and the exemption tables.
func (r *recorder) compare(t *testing.T) {
	r.compareErrors(t)
	operations, inputs, outputs := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for op := range kmsapi.Operations() {
		operations[op.Name] = true
		fieldsOf(reflect.TypeOf(op.New()), op.Name, inputs)
		if out := op.ReadOutput([]byte("{}")); out != nil {
			fieldsOf(reflect.TypeOf(out), op.Name, outputs)
		}
	}
	unseen := map[string]map[string]bool{
		"operation never succeeded":   missing(operations, r.succeeded),
		"input field never set":       missing(inputs, r.inputFields),
		"output field never returned": missing(outputs, r.outputFields),
		"enum value never used":       missing(valuesOfInputs(), r.values),
	}
	expected := coverageExemptions()
	for what, names := range unseen {
		for _, name := range slices.Sorted(maps.Keys(names)) {
			if expected.match(what, name) == "" {
				t.Errorf("%s: %s has neither a test nor an entry in coverageExemptions", what, name)
			}
		}
	}
	for _, e := range expected {
		if !e.used {
			t.Errorf("%s: %s is exempt, but it was covered or does not exist", e.what, e.name)
		}
	}
}

// missing returns the set difference want minus have.
func missing(want, have map[string]bool) map[string]bool {
	out := map[string]bool{}
	for name := range want {
		if !have[name] {
			out[name] = true
		}
	}
	return out
}

// valuesOfInputs returns every enum value in the SDK's input types, as "Type=VALUE".
func valuesOfInputs() map[string]bool {
	list := map[string]bool{}
	client := reflect.TypeFor[*kms.Client]()
	for op := range kmsapi.Operations() {
		method, found := client.MethodByName(op.Name)
		if !found {
			panic("the SDK has no operation " + op.Name)
		}
		collectValues(method.Type.In(2), list)
	}
	return list
}

func collectValues(t reflect.Type, list map[string]bool) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if values, found := t.MethodByName("Values"); found && t.Kind() == reflect.String {
		all := values.Func.Call([]reflect.Value{reflect.Zero(t)})[0]
		for i := range all.Len() {
			list[t.Name()+"="+all.Index(i).String()] = true
		}
	}
	if t.Kind() == reflect.Struct && strings.Contains(t.PkgPath(), "service/kms") {
		for f := range t.Fields() {
			if f.IsExported() {
				collectValues(f.Type, list)
			}
		}
	}
}

// compareErrors reports declared errors that never occurred, errors that occurred despite an
// exemption, and undeclared errors.
func (r *recorder) compareErrors(t *testing.T) {
	impossible := impossibleErrors()
	declared := map[pair]bool{}
	for op := range kmsapi.Operations() {
		for _, code := range op.Errors {
			p := pair{op.Name, code}
			declared[p] = true
			message, provoked := r.errors[p]
			switch reason := impossible.reason(p); {
			case !provoked && reason == "":
				t.Errorf("%s never returned %s", p.operation, p.code)
			case provoked && reason != "":
				t.Errorf("%s returned %s (%s), which is listed as impossible", p.operation, p.code, message)
			}
			if r.generic[code] {
				t.Errorf("the SDK did not map %s to a typed error", code)
			}
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(r.errors), pair.compare) {
		if !declared[p] && !common(p.code) {
			t.Errorf("%s returned %s (%s), which it does not declare", p.operation, p.code, r.errors[p])
		}
	}
	for code, got := range r.status {
		equal(t, "the HTTP status of "+code, got, statusOf(code))
	}
	for _, rule := range impossible {
		if !rule.used {
			t.Errorf("unused rule in impossibleErrors: %v for %v", rule.codes, rule.operations)
		}
	}
}

// statusOf returns the expected HTTP status for a KMS error code.
func statusOf(code string) int {
	switch code {
	case "KMSInternalException", "KeyUnavailableException":
		return 500
	case "DependencyTimeoutException":
		return 503
	}
	return 400
}

func (p pair) compare(other pair) int {
	return strings.Compare(p.operation+p.code, other.operation+other.code)
}

// common reports whether any operation may return the error code without declaring it.
// InvalidArnException is Meridian's own choice, and AWS returns NotAuthorizedException for its
// reserved aliases. SerializationException comes from the JSON protocol, for a field of the wrong type.
func common(code string) bool {
	return slices.Contains([]string{"ValidationException", "AccessDeniedException", "InvalidArnException", "NotAuthorizedException", "SerializationException"}, code)
}
