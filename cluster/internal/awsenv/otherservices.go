package awsenv

import "os"

const (
	// generalEndpointVar is the endpoint of every service that has no variable of its own.
	generalEndpointVar = "AWS_ENDPOINT_URL"
	// exportedEndpointVar repeats the value that `meridian env` gave generalEndpointVar, to tell it from the user's.
	exportedEndpointVar = "MERIDIAN_EXPORTED_ENDPOINT_URL"
)

// OtherServices returns the variables, as name and value, that send the requests of services other than KMS and STS to
// endpoint instead of AWS. It returns none if the shell has an endpoint of its own for them.
func OtherServices(endpoint string, env func(string) string) [][2]string {
	if url := env(generalEndpointVar); url != "" && url != env(exportedEndpointVar) {
		return nil
	}
	return [][2]string{{generalEndpointVar, endpoint}, {exportedEndpointVar, endpoint}}
}

// DropOtherServices removes the endpoint of [OtherServices] from this process's environment. It is meant for the user's
// programs: Meridian's own clients must reach the user's S3 and KMS, and the services that issue their credentials.
func DropOtherServices() {
	if os.Getenv(generalEndpointVar) == os.Getenv(exportedEndpointVar) {
		_ = os.Unsetenv(generalEndpointVar) // fails only for an invalid name
	}
}
