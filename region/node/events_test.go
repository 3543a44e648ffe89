package node

import (
	"reflect"
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestEventsOfKeyMarksTheEndOfEachCommand(t *testing.T) {
	record := []adminapi.Event{
		{I: 0, Key: "other"},
		{I: 1, Key: "k", More: true},
		{I: 2, Key: "k", More: true},
		{I: 3, Key: "other"},
		{I: 4, Key: "k"},
	}
	want := []adminapi.Event{{I: 1, Key: "k", More: true}, {I: 2, Key: "k"}, {I: 4, Key: "k"}}
	selector := eventSelector{key: "k"}
	if got := selector.filter(record); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEventsOfKeyIncludeItsStoresConnection(t *testing.T) {
	record := []adminapi.Event{
		{Type: "KeyCreated", Key: "k", Data: []byte(`{"key":{"storeID":"cks-1"}}`)},
		{Type: "StoreConnectionChanged", Data: []byte(`{"ref":{"id":"cks-1"}}`)},
		{Type: "StoreConnectionChanged", Data: []byte(`{"ref":{"id":"cks-2"}}`)},
		{Type: "CustomStoreUpdated", Data: []byte(`{"ref":{"id":"cks-1"}}`)},
	}
	selector := eventSelector{key: "k"}
	if got, want := selector.filter(record), record[:2]; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
