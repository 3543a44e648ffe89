package keyengine

import "strings"

// Actions in the key policies of AWS managed keys, without "kms:".
const (
	useActions     = "Encrypt Decrypt ReEncrypt* GenerateDataKey*"
	noGrantActions = useActions + " DescribeKey"
	grantActions   = useActions + " CreateGrant DescribeKey"
	listActions    = useActions + " CreateGrant ListGrants DescribeKey"
	readActions    = "Describe* Get* List*"
)

// managedServices lists the services that have an AWS managed key, sorted by name. It is read-only.
//
// The names and key policies are those that Fog Security read from an AWS account in us-east-1:
// https://github.com/FogSecurity/aws-managed-kms-keys, directory reference_key_policies, commit
// 24dc669f of May 2025. That source has no descriptions, so those of unlisted keys are Meridian's.
var managedServices = []managedService{
	{name: "acm", listed: true, protects: "ACM private keys", id: "acm-4", statements: statements{
		{sid: "Allow creation of decryption grants", actions: "CreateGrant", condition: acmGrant(`"Decrypt"`)},
		{
			sid: "Allow creation of encryption grant", actions: "CreateGrant",
			condition: acmGrant(`["Encrypt","ReEncryptFrom","ReEncryptTo"]`),
		},
		{
			sid: "Allowed operations for the key owner", actions: "DescribeKey ListGrants RevokeGrant GetKeyPolicy",
			condition: inAccount,
		},
		{
			sid: "Deny re-encryption to any other key", deny: true, actions: "ReEncrypt*",
			condition: `"Bool":{"kms:ReEncryptOnSameKey":"false"}`,
		},
		{sid: "Allow decrypt", actions: "Decrypt", condition: via("$service")},
	}},
	{name: "appflow", protects: "AppFlow data", id: "appflow-2", statements: statements{
		allowVia("Amazon AppFlow", grantActions), revocable, describeByName("AppFlow Service"),
		allowVia("S3", "Decrypt").when(via("s3")), allowVia("SecretManager", grantActions).when(via("secretsmanager")),
	}},
	{name: "backup", listed: true, protects: "Backup data", id: "backup-1", statements: statements{
		allowVia("Backup", "CreateGrant Decrypt GenerateDataKey*").named(viaSid("Backup", "Backup Storage")),
		revocable,
	}},
	{name: "cloud9", protects: "Cloud9 data", id: "cloud9-1", statements: statements{
		allowVia("Cloud9", noGrantActions), readOnly,
	}},
	{name: "codeartifact", protects: "CodeArtifact data", id: "codeartifact-1", statements: statements{
		allowVia("Amazon CodeArtifact", grantActions), revocable, describeByName("CodeArtifact Service"),
	}},
	{name: "codecommit", protects: "CodeCommit repositories", id: "codecommit-2", statements: statements{
		allowVia("CodeCommit", noGrantActions), readOnly,
	}},
	{name: "connect", protects: "Connect data", id: "connect-3", statements: statements{
		allowVia("Connect", "CreateGrant "+readActions), describeKey("Connect").named(directlySid("Connect")),
		revocable,
		denyWithout("Restrict direct usage", "kms:ViaService"),
		denyWithout("Restrict usage to Connect data", "kms:EncryptionContext:aws:connect:OrganizationId"),
		allowVia("S3", "Decrypt").when(via("s3")), allowVia("KVS", "Decrypt").when(via("kinesisvideo")),
	}},
	{name: "dax", protects: "DAX data", id: "dax-1", statements: statements{
		allowVia("DAX", listActions), revocable,
	}},
	{name: "dms", protects: "DMS data", id: "dms-1", statements: statements{
		allowVia("DMS", listActions), revocable,
	}},
	{name: "dynamodb", listed: true, protects: "DynamoDB data", id: "dynamodb-3", statements: statements{
		allowVia("Amazon DynamoDB", grantActions).when(viaAnyRegion), revocable,
		describeKey("DynamoDB").named(directlySid("DynamoDB")),
	}},
	{name: "ebs", endpoint: "ec2", listed: true, protects: "EBS volumes", id: "ebs-2", statements: statements{
		allowVia("EBS", grantActions), revocable,
	}},
	{name: "ecr", protects: "ECR data", id: "ecr-1", statements: statements{
		allowVia("Amazon ECR", grantActions+" RetireGrant"), revocable,
	}},
	{name: "eks", protects: "EKS data", id: "eks-1", statements: statements{
		allowVia("Amazon EKS", grantActions), revocable, describeKey("the EKS Service"),
	}},
	{name: "elasticache", protects: "ElastiCache data", id: "elasticache-1", statements: statements{
		allowVia("ElastiCache Service", listActions), revocable, describeKey("ElastiCache service principals"),
	}},
	{
		name: "elasticfilesystem", listed: true, protects: "EFS filesystems", id: "elasticfilesystem-1",
		statements: statements{allowAccessTo("EFS", grantActions), revocable},
	},
	{
		name: "es", listed: true, id: "es-2",
		protects: "Amazon OpenSearch Service (successor to Amazon Elasticsearch Service) data",
		statements: statements{
			allowVia("OpenSearch Service", grantActions), revocable, describeKey("OpenSearch service principals"),
		},
	},
	{name: "fsx", protects: "FSx data", id: "fsx-1", statements: statements{
		allowVia("FSx", listActions), revocable,
	}},
	{name: "glue", listed: true, protects: "Glue data", id: "glue-1", statements: statements{
		allowVia("Glue", grantActions), revocable,
	}},
	{name: "imagebuilder", protects: "EC2 Image Builder data", id: "imagebuilder-1", statements: statements{
		allowVia("Amazon EC2 Image Builder", grantActions), revocable, describeKey("the EC2 Image Builder Service"),
	}},
	{name: "kafka", protects: "Kafka data", id: "kafka-1", statements: statements{
		allowVia("Kafka", listActions), revocable,
	}},
	{name: "kendra", protects: "Kendra data", id: "kendra-1", statements: statements{
		allowVia("Amazon Kendra", grantActions), revocable, describeKey("Kendra Service"),
	}},
	{name: "kinesis", listed: true, protects: "Kinesis streams", id: "kinesis-1", statements: statements{
		allowVia("Amazon Kinesis", noGrantActions), readOnly,
	}},
	{name: "kinesisvideo", protects: "Kinesis Video Streams data", id: "kinesisvideo-1", statements: statements{
		allowVia("Kinesis Video Streams", grantActions), revocable,
	}},
	{name: "lambda", listed: true, protects: "Lambda functions", id: "awslambda", statements: statements{
		allowVia("AWS Lambda", grantActions), revocable,
	}},
	{name: "lex", protects: "Lex data", id: "lex-1", statements: statements{
		allowVia("lex", grantActions), revocable,
	}},
	{name: "lightsail", protects: "Lightsail data", id: "lightsail-1", statements: statements{
		allowVia("Lightsail", noGrantActions), readOnly, describeByName("Lightsail"),
	}},
	{name: "mq", protects: "Amazon MQ data", id: "mq-1", statements: statements{
		allowAccessTo("Amazon MQ", "CreateGrant Decrypt DescribeKey GenerateDataKey* Encrypt ReEncrypt*").
			when(via("mq", "elasticfilesystem")),
		revocable,
	}},
	{name: "rds", listed: true, protects: "RDS database volumes", id: "rds-2", statements: statements{
		allowVia("RDS", listActions), revocable,
	}},
	{name: "redshift", listed: true, protects: "Redshift clusters", id: "redshift-3", statements: statements{
		allowVia("RedShift", grantActions),
		allowVia("RedShift-Serverless", grantActions).when(via("redshift-serverless")), revocable,
	}},
	{name: "s3", listed: true, protects: "S3 objects", id: "s3-2", statements: statements{
		allowVia("S3", noGrantActions), readOnly,
	}},
	{
		name: "secretsmanager", listed: true, protects: "Secrets Manager data", id: "secretsmanager-2",
		statements: statements{
			allowVia("AWS Secrets Manager", "Encrypt Decrypt ReEncrypt* CreateGrant DescribeKey"),
			allowVia("AWS Secrets Manager", "GenerateDataKey*").when(viaAnyRegion), revocable,
		},
	},
	{name: "ses", protects: "SES data", id: "ses-2", statements: statements{
		{
			sid: "Allow SES to encrypt messages belonging to this account", actions: "Encrypt GenerateDataKey*",
			principal: regionalService,
			condition: `"StringEquals":{"kms:EncryptionContext:aws:ses:source-account":"$account"},` +
				`"Null":{"kms:EncryptionContext:aws:ses:rule-name":"false",` +
				`"kms:EncryptionContext:aws:ses:message-id":"false"}`,
		},
		{sid: "Allow SES to describe this key", principal: regionalService, actions: "DescribeKey"},
		{
			sid: "Allow direct access to key metadata & decryption to the account", principal: accountRoot,
			actions: readActions + " Decrypt ReEncryptFrom",
		},
	}},
	{name: "sns", listed: true, protects: "SNS data", id: "sns-2", statements: statements{
		allowVia("SNS", "Decrypt GenerateDataKey* CreateGrant ListGrants DescribeKey"), revocable,
		{
			sid: "Allow SNS to decrypt archived messages", principal: globalService, actions: "Decrypt",
			condition: `"StringEquals":{"aws:SourceAccount":"$account"},` +
				`"ArnLike":{"aws:SourceArn":"arn:*:sns:$region:$account:*"}`,
		},
	}},
	{name: "sqs", listed: true, protects: "SQS messages", id: "sqs-1", statements: statements{
		allowVia("SQS", grantActions).named(viaSid("Simple Queue Service (SQS)", "SQS")), revocable,
	}},
	{name: "ssm", listed: true, protects: "SSM parameters", id: "ssm-1", statements: statements{
		allowVia("SSM", noGrantActions), readOnly,
	}},
	{name: "timestream", protects: "Timestream data", id: "timestream-1", statements: statements{
		allowVia("Amazon Timestream", grantActions), revocable, describeKey("the Timestream Service"),
	}},
	{name: "translate", protects: "Translate data", id: "translate-1", statements: statements{
		allowVia("Amazon Translate", grantActions), revocable, describeByName("Translate Service"),
	}},
	{name: "workspaces", protects: "WorkSpaces data", id: "workspaces-1", statements: statements{
		allowVia("Workspaces", listActions),
		{sid: readOnly.sid, principal: accountRoot, actions: "Describe* RevokeGrant List* Get*"},
	}},
	{name: "xray", listed: true, protects: "X-Ray traces", id: "xray-1", statements: statements{
		allowVia("X-Ray", grantActions), revocable, describeByName("X-Ray Service"),
	}},
}

// Principals and conditions that several policies share; see [managedStatement] for the variables.
const (
	accountRoot     = `"AWS":"arn:$partition:iam::$account:root"`
	globalService   = `"Service":"$service.amazonaws.com"`
	regionalService = `"Service":"$service.$region.$domain"`
	inAccount       = `"StringEquals":{"kms:CallerAccount":"$account"}`
	viaAnyRegion    = inAccount + `,"StringLike":{"kms:ViaService":"$service.*.$domain"}`
)

// The statements that let the account read a key's metadata, and also revoke its grants.
var (
	readOnly = managedStatement{
		sid: "Allow direct access to key metadata to the account", principal: accountRoot, actions: readActions,
	}
	revocable = managedStatement{sid: readOnly.sid, principal: accountRoot, actions: readActions + " RevokeGrant"}
)

// via returns the condition that a principal of the key's account calls through one of the services.
func via(services ...string) string {
	hosts := `"` + strings.Join(services, `.$region.$domain","`) + `.$region.$domain"`
	if len(services) > 1 {
		hosts = "[" + hosts + "]"
	}
	return `"StringEquals":{"kms:ViaService":` + hosts + `,"kms:CallerAccount":"$account"}`
}

func acmGrant(operations string) string {
	return via("acm") + `,"ForAllValues:StringEquals":{"kms:GrantOperations":` + operations + `},` +
		`"Bool":{"kms:GrantIsForAWSResource":"true"}`
}

// allowVia returns the statement that allows actions through the key's own service.
func allowVia(title, actions string) managedStatement {
	return managedStatement{sid: viaSid(title, title), actions: actions, condition: via("$service")}
}

func viaSid(title, again string) string {
	return "Allow access through " + title + " for all principals in the account that are authorized to use " + again
}

// allowAccessTo is like allowVia, with the other wording that AWS uses.
func allowAccessTo(title, actions string) managedStatement {
	return allowVia(title, actions).named(strings.Replace(viaSid(title, title), "through", "to", 1))
}

// describeKey returns the statement that lets the key's own service read its metadata.
func describeKey(title string) managedStatement {
	sid := "Allow " + title + " to describe the key directly"
	return managedStatement{sid: sid, principal: globalService, actions: readActions}
}

func describeByName(title string) managedStatement {
	return describeKey(title + " with service principal name $service.amazonaws.com")
}

func directlySid(title string) string { return "Allow " + title + " to directly describe the key" }

// denyWithout returns a statement that denies encryption to requests that lack a condition key.
func denyWithout(sid, conditionKey string) managedStatement {
	condition := `"Null":{"` + conditionKey + `":"true"}`
	return managedStatement{sid: sid, deny: true, actions: "Encrypt GenerateDataKey* ReEncrypt*", condition: condition}
}
