package stack

import "net/http"

// setLogGroupKey uses a log group's key as the service principal of CloudWatch Logs, not as the caller.
func (c *call) setLogGroupKey() error {
	key, name := c.in.text("kmsKeyId"), c.in.text("logGroupName")
	if key == "" || name == "" {
		return nil
	}
	group := c.arn("log-group:" + name)
	_, apiErr := c.use(keyUse{
		operation: "GenerateDataKey",
		key:       key,
		context:   map[string]string{"aws:logs:arn": group},
		sourceARN: group,
	})
	if apiErr == nil {
		return nil
	}
	if err := commonError(apiErr, "ServiceUnavailableException"); err != nil {
		return err
	}
	return &serviceError{
		http.StatusBadRequest, "AccessDeniedException",
		"The specified KMS key does not exist or is not allowed to be used with Arn '" + group + "': " + quote(apiErr),
	}
}
