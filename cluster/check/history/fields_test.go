package history

import "testing"

func TestTagsThatChooseAKey(t *testing.T) {
	for name, chooses := range map[string]bool{
		"_custom_id_": true, "floci:override-id": true, "_custom_key_material_": true, "team": false,
	} {
		request := fields{"Tags": []any{map[string]any{"TagKey": name, "TagValue": "x"}}}
		if _, kept := request.tags()[name]; kept == chooses || request.choosesKey() != chooses {
			t.Errorf("%s: kept %t, chooses the key %t", name, kept, request.choosesKey())
		}
	}
}
