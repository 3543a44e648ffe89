package node

import (
	"reflect"
	"testing"

	"github.com/meridian-kms/meridian/region/control"
)

func TestEventsOfKeyMarksTheEndOfEachCommand(t *testing.T) {
	record := []control.Event{
		{I: 0, Key: "other"},
		{I: 1, Key: "k", More: true},
		{I: 2, Key: "k", More: true},
		{I: 3, Key: "other"},
		{I: 4, Key: "k"},
	}
	want := []control.Event{{I: 1, Key: "k", More: true}, {I: 2, Key: "k"}, {I: 4, Key: "k"}}
	if got := eventsOfKey(record, "k"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
