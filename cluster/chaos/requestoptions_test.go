package chaos

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

func TestLostResponseMakesTheSDKRetryOnlyWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const region = "us-east-1"
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", region)
		rec, err := history.NewRecorder(io.Discard, history.Header{})
		kmstest.OK(t, err)
		r := run{factory: newClientFactory(server.File, server.Program.Network, rec)}
		defer r.factory.http.CloseIdleConnections()
		r.Requests.LostResponse = 1

		c := r.newLoadClient("c1", "", 0)
		key := c.createKey(t.Context(), newSlots(SingleRegion)[0], region, "")
		if key == nil {
			t.Fatal("CreateKey failed, want its retry to succeed")
		}
		c.generator.Do(t.Context(), key, requestgen.Step{Operation: "DescribeKey", Region: region})

		var got []string
		for _, a := range r.factory.attempts.list() {
			got = append(got, a.Operation)
		}
		if want := []string{"CreateKey", "CreateKey", "DescribeKey"}; !slices.Equal(got, want) {
			t.Errorf("got the attempts %v, want %v", got, want)
		}
	})
}

func TestRequestOptionsAreProbabilities(t *testing.T) {
	for options, valid := range map[RequestOptions]bool{
		{}:                  true,
		{ByARN: 1}:          true,
		{LostResponse: 1.5}: false,
		{Unusual: -1}:       false,
	} {
		if err := options.validate(); (err == nil) != valid {
			t.Errorf("%+v: got the error %v, want valid = %v", options, err, valid)
		}
	}
}
