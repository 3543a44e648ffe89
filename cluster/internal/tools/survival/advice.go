package survival

// advice holds the settings of one SDK that fix a mistake. Each is a sentence, or empty if none is known.
type advice struct {
	timeout, closedConnection, retry string
	serverError                      string // for an SDK that by default does not retry KMS's own 5xx errors
}

var boto3Advice = advice{
	timeout: "In boto3, pass Config(connect_timeout=2, read_timeout=2, " +
		`retries={"total_max_attempts": 2}).`,
	closedConnection: "In boto3, catch botocore's HTTPClientError and ConnectionError.",
	retry:            "In boto3, total_max_attempts must be at least 2.",
}

// adviceBySDK holds the advice for each SDK, by its name in the request log.
var adviceBySDK = map[string]advice{
	"Boto3":    boto3Advice,
	"Botocore": boto3Advice,
	"aws-cli": {
		timeout: "In the AWS CLI, pass --cli-connect-timeout and --cli-read-timeout.",
		retry:   "In the AWS CLI, AWS_MAX_ATTEMPTS must be at least 2.",
	},
	"aws-sdk-go-v2": {
		timeout:          "In the SDK for Go, give each call a context with a deadline.",
		closedConnection: "In the SDK for Go, they are a *smithyhttp.RequestSendError, not a smithy.APIError.",
		retry:            "In the SDK for Go, RetryMaxAttempts must be at least 2.",
	},
	"aws-sdk-go": {timeout: "In the SDK for Go, call the WithContext methods with a deadline."},
	"aws-sdk-js": {
		timeout: "In the SDK for JavaScript, " +
			"set requestHandler: {requestTimeout: 2000, throwOnRequestTimeout: true}.",
		closedConnection: "In the SDK for JavaScript, they have no $metadata.httpStatusCode.",
		retry:            "In the SDK for JavaScript, maxAttempts must be at least 2.",
	},
	"aws-sdk-java": {
		timeout:          "In the SDK for Java 2, set apiCallTimeout(Duration.ofSeconds(2)) in overrideConfiguration.",
		closedConnection: "In the SDK for Java 2, catch SdkClientException, also as the cause of a failed future.",
		retry:            "In the SDK for Java 2, maxAttempts of the retryStrategy must be at least 2.",
	},
	"aws-sdk-java-v1": {
		timeout:          "In the SDK for Java 1, pass new ClientConfiguration().withClientExecutionTimeout(2000).",
		closedConnection: "In the SDK for Java 1, catch SdkClientException, not only AmazonServiceException.",
		retry:            "In the SDK for Java 1, maxErrorRetry of the ClientConfiguration must be at least 1.",
	},
	"aws-sdk-ruby3": {
		timeout:          "In the SDK for Ruby, set http_open_timeout and http_read_timeout.",
		closedConnection: "In the SDK for Ruby, rescue Seahorse::Client::NetworkingError.",
	},
	"aws-sdk-cpp": {
		timeout: "In the SDK for C++, set requestTimeoutMs in the ClientConfiguration.",
		serverError: "The SDK for C++ does not retry KMSInternalException or DependencyTimeoutException. " +
			"Name them in a SpecifiedRetryableErrorsRetryStrategy, or retry them yourself.",
	},
}
