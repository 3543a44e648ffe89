package stack

// keyChecks maps each operation that obeys its key to the function that makes its KMS requests, before
// the request is forwarded or once it has succeeded. docs/stack.md lists the requests and their sources.
var keyChecks = map[string]func(*call) error{
	"s3:PutObject":             (*call).putObject,
	"s3:CopyObject":            (*call).copyObject,
	"s3:GetObject":             (*call).getObject,
	"s3:CreateMultipartUpload": (*call).createMultipartUpload,
	"s3:UploadPart":            (*call).uploadPart,
	"s3:UploadPartCopy":        (*call).uploadPartCopy,

	"secretsmanager:CreateSecret":             (*call).createSecret,
	"secretsmanager:PutSecretValue":           (*call).writeSecret,
	"secretsmanager:UpdateSecret":             (*call).writeSecret,
	"secretsmanager:GetSecretValue":           (*call).getSecretValue,
	"secretsmanager:BatchGetSecretValue":      (*call).batchGetSecretValue,
	"secretsmanager:ReplicateSecretToRegions": (*call).replicateSecret,

	"ssm:PutParameter":        (*call).putParameter,
	"ssm:GetParameter":        (*call).getParameters,
	"ssm:GetParameters":       (*call).getParameters,
	"ssm:GetParametersByPath": (*call).getParameters,
	"ssm:GetParameterHistory": (*call).getParameters,

	"logs:CreateLogGroup":  (*call).setLogGroupKey,
	"logs:AssociateKmsKey": (*call).setLogGroupKey,
}

// bookkeeping maps the operations that make no KMS request, but show or change what Meridian remembers.
var bookkeeping = map[string]func(*call) error{
	"s3:CompleteMultipartUpload":                  (*call).completeMultipartUpload,
	"s3:AbortMultipartUpload":                     (*call).endMultipartUpload,
	"secretsmanager:DescribeSecret":               (*call).describeSecret,
	"secretsmanager:RemoveRegionsFromReplication": (*call).describeSecret,
}

// enforceKeys makes the KMS requests that AWS would make for c.
func (c *call) enforceKeys() error {
	name := c.service + ":" + c.operation
	step, ok := keyChecks[name]
	if !ok {
		step, ok = bookkeeping[name]
	}
	if !ok {
		return nil
	}
	if c.service != "s3" {
		if err := c.readJSON(); err != nil || c.in == nil {
			return err
		}
	}
	return step(c)
}
