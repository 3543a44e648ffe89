package clients

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestEveryOperationHasRow(t *testing.T) {
	count := 0
	for model := range kmsapi.Operations() {
		count++
		row := operations[model.Name]
		if row == nil {
			t.Errorf("%s has no row in the table of operations", model.Name)
			continue
		}
		if writes := row.effect != noEffect || row.writes != 0; writes != model.Mutating() {
			t.Errorf("%s: the row writes: %t, but the service model: %t", model.Name, writes, model.Mutating())
		}
		for _, code := range row.undeclared {
			if declares(model.Name, code) {
				t.Errorf("%s: the row lists %s as undeclared, but the service model declares it", model.Name, code)
			}
		}
		for _, code := range row.opaque {
			if !declares(model.Name, code) {
				t.Errorf("%s: the row lists %s as opaque, but the operation cannot return it", model.Name, code)
			}
		}
	}
	if count != len(operations) {
		t.Errorf("the table has %d rows for %d operations", len(operations), count)
	}
}
