package jsonpath

import (
	"encoding/json"
	"testing"
)

func TestAt(t *testing.T) {
	const text = `{"Tags": [{"TagKey": "a"}, {"TagKey": "b"}], "Blob": "AAEC", "Text": "a b", "Null": null, "On": true}`
	var document any
	if err := json.Unmarshal([]byte(text), &document); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]any{
		"On": true, "Null": nil, "Tags.0.TagKey": "a", "Tags.1.TagKey": "b", "Tags.#": 2.0, "Blob.#": 3.0,
	} {
		if got, ok := At(document, path); !ok || got != want {
			t.Errorf("%s: got %v, %t; want %v", path, got, ok, want)
		}
	}
	for _, path := range []string{"", "Missing", "Tags.2", "Tags.-1", "Tags.TagKey", "Blob.0", "Text.#", "On.#", "Null.A"} {
		if got, ok := At(document, path); ok {
			t.Errorf("%s: got %v, want no value", path, got)
		}
	}
}
