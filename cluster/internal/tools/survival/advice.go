package survival

// advice holds the settings of one SDK that fix a mistake. Each is a sentence, or empty if none is known.
type advice struct{ timeout, closedConnection, retry string }

// adviceFor returns the advice for an SDK, which is named as in the request log.
func adviceFor(sdk string) advice {
	switch sdk {
	case "Boto3", "Botocore":
		return advice{
			timeout: "In boto3, pass Config(connect_timeout=2, read_timeout=2, " +
				`retries={"total_max_attempts": 2}).`,
			closedConnection: "In boto3, catch botocore's HTTPClientError and ConnectionError.",
			retry:            "In boto3, total_max_attempts must be at least 2.",
		}
	case "aws-cli":
		return advice{
			timeout: "In the AWS CLI, pass --cli-connect-timeout and --cli-read-timeout.",
			retry:   "In the AWS CLI, AWS_MAX_ATTEMPTS must be at least 2.",
		}
	case "aws-sdk-go-v2":
		return advice{
			timeout:          "In the SDK for Go, give each call a context with a deadline.",
			closedConnection: "In the SDK for Go, they are a *smithyhttp.RequestSendError, not a smithy.APIError.",
			retry:            "In the SDK for Go, RetryMaxAttempts must be at least 2.",
		}
	case "aws-sdk-go":
		return advice{timeout: "In the SDK for Go, call the WithContext methods with a deadline."}
	case "aws-sdk-js":
		return advice{
			timeout: "In the SDK for JavaScript, " +
				"set requestHandler: {requestTimeout: 2000, throwOnRequestTimeout: true}.",
			closedConnection: "In the SDK for JavaScript, they have no $metadata.httpStatusCode.",
			retry:            "In the SDK for JavaScript, maxAttempts must be at least 2.",
		}
	case "aws-sdk-java":
		return advice{
			timeout:          "In the SDK for Java 2, set apiCallTimeout in the client's overrideConfiguration.",
			closedConnection: "In the SDK for Java, catch SdkClientException.",
		}
	case "aws-sdk-ruby3":
		return advice{
			timeout:          "In the SDK for Ruby, set http_open_timeout and http_read_timeout.",
			closedConnection: "In the SDK for Ruby, rescue Seahorse::Client::NetworkingError.",
		}
	}
	return advice{}
}
