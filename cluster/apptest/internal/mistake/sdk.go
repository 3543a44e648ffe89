package mistake

// Advice holds the settings of one SDK that fix a mistake. Each is a sentence, or empty if none is known.
type Advice struct {
	Timeout, ClosedConnection, Retry string
	ServerError                      string // for an SDK that by default does not retry KMS's own 5xx errors
}

// ForSDK returns the advice for an SDK, by its name in the request log.
func ForSDK(name string) Advice { return adviceBySDK[name] }

var boto3Advice = Advice{
	Timeout: "In boto3, pass Config(connect_timeout=2, read_timeout=2, " +
		`retries={"total_max_attempts": 2}).`,
	ClosedConnection: "In boto3, catch botocore's HTTPClientError and ConnectionError.",
	Retry:            "In boto3, total_max_attempts must be at least 2.",
}

var adviceBySDK = map[string]Advice{
	"Boto3":    boto3Advice,
	"Botocore": boto3Advice,
	"aws-cli": {
		Timeout: "In the AWS CLI, pass --cli-connect-timeout and --cli-read-timeout.",
		Retry:   "In the AWS CLI, AWS_MAX_ATTEMPTS must be at least 2.",
	},
	"aws-sdk-go-v2": {
		Timeout:          "In the SDK for Go, give each call a context with a deadline.",
		ClosedConnection: "In the SDK for Go, they are a *smithyhttp.RequestSendError, not a smithy.APIError.",
		Retry:            "In the SDK for Go, RetryMaxAttempts must be at least 2.",
	},
	"aws-sdk-go": {Timeout: "In the SDK for Go, call the WithContext methods with a deadline."},
	"aws-sdk-js": {
		Timeout: "In the SDK for JavaScript, " +
			"set requestHandler: {connectionTimeout: 2000, requestTimeout: 2000, throwOnRequestTimeout: true}.",
		ClosedConnection: "In the SDK for JavaScript, they have no $metadata.httpStatusCode.",
		Retry:            "In the SDK for JavaScript, maxAttempts must be at least 2.",
	},
	"aws-sdk-java": {
		Timeout:          "In the SDK for Java 2, set apiCallTimeout(Duration.ofSeconds(2)) in overrideConfiguration.",
		ClosedConnection: "In the SDK for Java 2, catch SdkClientException, also as the cause of a failed future.",
		Retry:            "In the SDK for Java 2, maxAttempts of the retryStrategy must be at least 2.",
	},
	"aws-sdk-java-v1": {
		Timeout:          "In the SDK for Java 1, pass new ClientConfiguration().withClientExecutionTimeout(2000).",
		ClosedConnection: "In the SDK for Java 1, catch SdkClientException, not only AmazonServiceException.",
		Retry:            "In the SDK for Java 1, maxErrorRetry of the ClientConfiguration must be at least 1.",
	},
	"aws-sdk-ruby3": {
		Timeout:          "In the SDK for Ruby, set http_open_timeout and http_read_timeout.",
		ClosedConnection: "In the SDK for Ruby, rescue Seahorse::Client::NetworkingError.",
	},
	"aws-sdk-cpp": {
		Timeout: "In the SDK for C++, set connectTimeoutMs and requestTimeoutMs in the ClientConfiguration.",
		ServerError: "The SDK for C++ does not retry KMSInternalException or DependencyTimeoutException. " +
			"Name them in a SpecifiedRetryableErrorsRetryStrategy, or retry them yourself.",
	},
}
