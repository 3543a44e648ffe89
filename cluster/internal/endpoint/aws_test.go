package endpoint_test

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

func TestOfAWS(t *testing.T) {
	for host, want := range map[string]string{
		"kms.us-east-1.api.aws":                       "us-east-1",
		"kms-fips.us-gov-west-1.amazonaws.com":        "us-gov-west-1",
		"kms.cn-north-1.api.amazonwebservices.com.cn": "cn-north-1",
		"kms.eusc-de-east-1.amazonaws.eu":             "eusc-de-east-1",
		"kms.us-iso-east-1.c2s.ic.gov":                "us-iso-east-1",
		"kms.us-east-1.amazonaws.com.example.com":     "",
		"kms.us-east-1.amazonaws.eu":                  "",
	} {
		if got := (endpoint.Endpoint{URL: "https://" + host}).AWSRegion(); got != want {
			t.Errorf("OfAWS(%s) = %q, want %q", host, got, want)
		}
	}
}

func TestDefaultRegionsStayInPartition(t *testing.T) {
	for host, want := range map[string][]string{
		"kms.cn-northwest-1.amazonaws.com.cn": {"cn-northwest-1", "cn-north-1"},
		"kms.us-gov-west-1.amazonaws.com":     {"us-gov-west-1", "us-gov-east-1"},
		"kms.eusc-de-east-1.amazonaws.eu":     {"eusc-de-east-1"},
		"kms.eu-west-1.amazonaws.com":         {"eu-west-1", "us-east-1", "us-west-2", "eu-central-1", "ap-southeast-2"},
	} {
		e := stub(200, `{"Keys":[]}`) // the transport responds in memory
		e.URL = "https://" + host
		if got, err := e.AvailableRegions(t.Context(), nil, 10); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v; want %v", host, got, err, want)
		}
	}
}

func TestCheckRegions(t *testing.T) {
	const china, emulator = "https://kms.cn-north-1.amazonaws.com.cn", "http://localhost"
	for _, c := range []struct {
		url, region string
		ok          bool
	}{{china, "cn-northwest-1", true}, {china, "us-east-1", false}, {emulator, "cn-north-1", true}, {emulator, "ireland", false}} {
		if err := (endpoint.Endpoint{URL: c.url}).CheckRegions([]string{c.region}); (err == nil) != c.ok {
			t.Errorf("CheckRegions(%s) at %s = %v, want valid: %t", c.region, c.url, err, c.ok)
		}
	}
}
