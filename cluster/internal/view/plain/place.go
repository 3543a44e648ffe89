package plain

// places maps AWS Region codes to geographic names.
var places = map[string]string{
	"us-east-1":      "Virginia",
	"us-east-2":      "Ohio",
	"us-west-1":      "California",
	"us-west-2":      "Oregon",
	"ca-central-1":   "Montréal",
	"ca-west-1":      "Calgary",
	"mx-central-1":   "Mexico",
	"sa-east-1":      "São Paulo",
	"eu-west-1":      "Ireland",
	"eu-west-2":      "London",
	"eu-west-3":      "Paris",
	"eu-central-1":   "Frankfurt",
	"eu-central-2":   "Zurich",
	"eu-north-1":     "Stockholm",
	"eu-south-1":     "Milan",
	"eu-south-2":     "Spain",
	"af-south-1":     "Cape Town",
	"il-central-1":   "Tel Aviv",
	"me-south-1":     "Bahrain",
	"me-central-1":   "Emirates",
	"ap-south-1":     "Mumbai",
	"ap-south-2":     "Hyderabad",
	"ap-southeast-1": "Singapore",
	"ap-southeast-2": "Sydney",
	"ap-southeast-3": "Jakarta",
	"ap-southeast-4": "Melbourne",
	"ap-southeast-5": "Malaysia",
	"ap-southeast-7": "Thailand",
	"ap-east-1":      "Hong Kong",
	"ap-northeast-1": "Tokyo",
	"ap-northeast-2": "Seoul",
	"ap-northeast-3": "Osaka",
	"cn-north-1":     "Beijing",
	"cn-northwest-1": "Ningxia",
}

// Place returns a Region's geographic name, such as "Ireland" for eu-west-1. An unknown Region code
// is returned unchanged.
func Place(region string) string {
	if name := places[region]; name != "" {
		return name
	}
	return region
}
