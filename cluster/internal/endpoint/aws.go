package endpoint

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// partition describes one AWS partition. Credentials are valid in one partition only.
type partition struct {
	domains []string // the IPv4 and dual-stack DNS suffixes, as in the AWS SDK's partition table
	regions []string // the Regions to try if the user names none
}

var partitions = map[string]partition{
	"aws": {
		[]string{"amazonaws.com", "api.aws"},
		[]string{"us-east-1", "eu-west-1", "us-west-2", "eu-central-1", "ap-southeast-2"},
	},
	"aws-cn": {
		[]string{"amazonaws.com.cn", "api.amazonwebservices.com.cn"},
		[]string{"cn-north-1", "cn-northwest-1"},
	},
	"aws-us-gov": {[]string{"amazonaws.com", "api.aws"}, []string{"us-gov-west-1", "us-gov-east-1"}},
	"aws-eusc":   {[]string{"amazonaws.eu", "api.amazonwebservices.eu"}, []string{"eusc-de-east-1"}},
	"aws-iso":    {[]string{"c2s.ic.gov", "api.aws.ic.gov"}, []string{"us-iso-east-1", "us-iso-west-1"}},
	"aws-iso-b":  {[]string{"sc2s.sgov.gov", "api.aws.scloud"}, []string{"us-isob-east-1", "us-isob-west-1"}},
	"aws-iso-e":  {[]string{"cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"}, []string{"eu-isoe-west-1"}},
	"aws-iso-f":  {[]string{"csp.hci.ic.gov", "api.aws.hci.ic.gov"}, []string{"us-isof-south-1", "us-isof-east-1"}},
}

// kmsHost captures the Region and the DNS suffix of a regional KMS host name.
var kmsHost = regexp.MustCompile(`^kms(?:-fips)?\.([a-z]{2,}(?:-[a-z]+)+-\d+)\.(.+)$`)

// AWSRegion returns "" if the endpoint does not belong to AWS.
func (e Endpoint) AWSRegion() string {
	u, err := url.Parse(e.URL)
	if err != nil {
		return ""
	}
	m := kmsHost.FindStringSubmatch(u.Hostname())
	if m == nil || !slices.Contains(partitions[arn.PartitionOf(m[1])].domains, m[2]) {
		return ""
	}
	return m[1]
}

// CheckRegions rejects malformed Region names and, for an AWS endpoint, Regions of another partition.
func (e Endpoint) CheckRegions(regions []string) error {
	awsRegion := e.AWSRegion()
	for _, region := range regions {
		if !arn.ValidRegion(region) {
			return fmt.Errorf("%.40q is not a Region name such as us-east-1", region)
		}
		if want, got := arn.PartitionOf(awsRegion), arn.PartitionOf(region); awsRegion != "" && got != want {
			return fmt.Errorf("%s is in partition %s, but the endpoint is in %s: use one partition at a time",
				region, got, want)
		}
	}
	return nil
}

// url returns the address that serves region.
func (e Endpoint) url(region string) string {
	address := strings.TrimSuffix(e.URL, "/")
	if awsRegion := e.AWSRegion(); awsRegion != "" {
		return strings.Replace(address, awsRegion, region, 1)
	}
	return address
}

// defaultRegions returns the Regions to try if the user names none. For an AWS endpoint they are
// its own Region, followed by others of the same partition.
func (e Endpoint) defaultRegions() []string {
	awsRegion := e.AWSRegion()
	regions := slices.Clone(partitions[arn.PartitionOf(awsRegion)].regions)
	if awsRegion == "" {
		return regions
	}
	return append([]string{awsRegion}, slices.DeleteFunc(regions, func(r string) bool { return r == awsRegion })...)
}
