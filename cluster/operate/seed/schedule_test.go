package seed_test

import (
	"cmp"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestDependencies(t *testing.T) {
	keys := []seed.Key{
		{Account: "1", Region: "east", ID: "a", Aliases: []string{"alias/x"}, Replicas: []seed.Replica{{Region: "west", Aliases: []string{"alias/y"}}}},
		{Account: "2", Region: "east", ID: "a", Aliases: []string{"alias/x"}},
		{Account: "1", Region: "west", ID: "b", Aliases: []string{"alias/x", "alias/x"}},
		{Account: "1", Region: "west", ID: "c", Aliases: []string{"alias/y"}},
		{Account: "1", Region: "west", ID: "a", Aliases: []string{"alias/y"}},
		{Account: "1", ID: "d", Create: &kmsapi.CreateKeyRequest{KeySpec: new(kmsapi.KeySpec("RSA_2048"))}},
		{Account: "1", ID: "e", Create: &kmsapi.CreateKeyRequest{KeySpec: new(kmsapi.KeySpec("RSA_2048"))}, Material: []byte{1}},
		{Account: "2", ID: "f", Create: &kmsapi.CreateKeyRequest{Origin: new(kmsapi.OriginType("EXTERNAL"))}, Material: []byte{1}},
	}
	for i := range keys {
		keys[i].Create = cmp.Or(keys[i].Create, new(kmsapi.CreateKeyRequest))
	}
	if got, want := seed.Dependencies(keys), [][]int{nil, nil, nil, {0}, {0, 3}, nil, nil, {5}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSchedule(t *testing.T) {
	for name, test := range map[string]struct {
		workers int
		seconds []time.Duration // duration of each job
		after   map[int][]int
		fails   int
		want    []int // jobs in order of completion
	}{
		"concurrent":          {3, []time.Duration{3, 2, 1}, nil, -1, []int{2, 1, 0}},
		"limited":             {2, []time.Duration{5, 3, 1}, nil, -1, []int{1, 2, 0}},
		"dependency":          {3, []time.Duration{3, 2, 1}, map[int][]int{2: {0}}, -1, []int{1, 0, 2}},
		"failure":             {2, []time.Duration{3, 1, 1}, nil, 1, []int{1, 0}},
		"failed dependency":   {3, []time.Duration{1, 2, 1}, map[int][]int{2: {0}}, 0, []int{0, 1}},
		"waiting at an error": {3, []time.Duration{3, 1, 1}, map[int][]int{1: {0}}, 2, []int{2, 0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				after := make([][]int, len(test.seconds))
				for i := range after {
					after[i] = test.after[i]
				}
				var mu sync.Mutex
				var got []int
				seed.Schedule(test.workers, after, func(i int) bool {
					time.Sleep(test.seconds[i] * time.Second)
					mu.Lock()
					defer mu.Unlock()
					got = append(got, i)
					return i != test.fails
				})
				if !slices.Equal(got, test.want) {
					t.Errorf("jobs finished in the order %v, want %v", got, test.want)
				}
			})
		})
	}
}
