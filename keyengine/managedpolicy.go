package keyengine

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// policy returns the key policy of the service's AWS managed key.
//
// The policies follow responses to GetKeyPolicy that users of AWS have published. None was found
// for Glue, Kinesis, Redshift and X-Ray. The actions of the first three are from customer policies
// modeled on them, and X-Ray's are a guess.
func (s managedService) policy(p Place, account string) string {
	const (
		use      = "Encrypt Decrypt ReEncrypt* GenerateDataKey*"
		noGrants = use + " DescribeKey"
		grants   = use + " CreateGrant DescribeKey"
		read     = "Describe* Get* List*"
	)
	via := fmt.Sprintf(`"StringEquals":{"kms:ViaService":%q,"kms:CallerAccount":%q}`, p.serviceHost(s.endpoint, p.Region), account)
	inAccount := fmt.Sprintf(`"StringEquals":{"kms:CallerAccount":%q}`, account)
	viaAnyRegion := inAccount + fmt.Sprintf(`,"StringLike":{"kms:ViaService":%q}`, p.serviceHost(s.endpoint, "*"))
	through := func(title, actions string) managedStatement {
		return managedStatement{sid: throughSid(title, title), actions: actions, condition: via}
	}
	metadata := managedStatement{
		sid:       "Allow direct access to key metadata to the account",
		principal: fmt.Sprintf(`"AWS":"arn:%s:iam::%s:root"`, p.Partition, account),
		actions:   read,
	}
	revoke := metadata
	revoke.actions += " RevokeGrant"
	describe := func(sid string) managedStatement {
		return managedStatement{sid: sid, principal: `"Service":"` + s.endpoint + `.amazonaws.com"`, actions: read}
	}

	switch s.name {
	case "acm":
		grantOf := func(operations string) string {
			return via + `,"ForAllValues:StringEquals":{"kms:GrantOperations":` + operations + `},"Bool":{"kms:GrantIsForAWSResource":"true"}`
		}
		return managedPolicy("auto-acm-3",
			managedStatement{sid: "Allow creation of decryption grants", actions: "CreateGrant", condition: grantOf(`"Decrypt"`)},
			managedStatement{sid: "Allow creation of encryption grant", actions: "CreateGrant", condition: grantOf(`["Encrypt","ReEncryptFrom","ReEncryptTo"]`)},
			managedStatement{sid: "Allowed operations for the key owner", actions: "DescribeKey ListGrants RevokeGrant GetKeyPolicy", condition: inAccount},
			managedStatement{sid: "Deny re-encryption to any other key", deny: true, actions: "ReEncrypt*", condition: `"Bool":{"kms:ReEncryptOnSameKey":"false"}`})
	case "backup":
		first := managedStatement{sid: throughSid("Backup", "Backup Storage"), actions: "CreateGrant Decrypt GenerateDataKey*", condition: via}
		return managedPolicy("auto-backup-1", first, revoke)
	case "dynamodb":
		first := through("Amazon DynamoDB", grants)
		first.condition = viaAnyRegion
		return managedPolicy("auto-dynamodb-3", first, revoke, describe("Allow DynamoDB to directly describe the key"))
	case "ebs":
		return managedPolicy("auto-ebs-2", through("EBS", grants), revoke)
	case "elasticfilesystem":
		first := through("EFS", grants)
		first.sid = strings.Replace(first.sid, "through", "to", 1)
		return managedPolicy("auto-elasticfilesystem-1", first, revoke)
	case "es":
		return managedPolicy("auto-es-2", through("OpenSearch Service", grants), revoke,
			describe("Allow OpenSearch service principals to describe the key directly"))
	case "glue":
		return managedPolicy("auto-glue-1", through("Glue", grants), revoke)
	case "kinesis":
		return managedPolicy("auto-kinesis-1", through("Amazon Kinesis", noGrants), metadata)
	case "lambda":
		return managedPolicy("auto-awslambda", through("AWS Lambda", grants), revoke)
	case "rds":
		return managedPolicy("auto-rds-2", through("RDS", use+" CreateGrant ListGrants DescribeKey"), revoke)
	case "redshift":
		return managedPolicy("auto-redshift-3", through("Redshift", grants), revoke)
	case "s3":
		return managedPolicy("auto-s3-2", through("S3", noGrants), metadata)
	case "secretsmanager":
		first := through("AWS Secrets Manager", "Encrypt Decrypt ReEncrypt* CreateGrant DescribeKey")
		dataKeys := managedStatement{sid: first.sid, actions: "GenerateDataKey*", condition: viaAnyRegion}
		return managedPolicy("auto-secretsmanager-2", first, dataKeys, revoke)
	case "sns":
		return managedPolicy("auto-sns-1", through("SNS", "Decrypt GenerateDataKey* CreateGrant ListGrants DescribeKey"), revoke)
	case "sqs":
		first := managedStatement{sid: throughSid("Simple Queue Service (SQS)", "SQS"), actions: grants, condition: via}
		return managedPolicy("auto-sqs-1", first, revoke)
	case "ssm":
		return managedPolicy("auto-ssm-1", through("SSM", noGrants), metadata)
	case "xray":
		return managedPolicy("auto-xray-1", through("X-Ray", noGrants), revoke)
	}
	panic("keyengine: no key policy for " + s.alias())
}

func throughSid(service, again string) string {
	return "Allow access through " + service + " for all principals in the account that are authorized to use " + again
}

// managedStatement is a statement in the key policy of an AWS managed key.
type managedStatement struct {
	sid       string
	deny      bool
	principal string // members of the Principal object; empty means any AWS principal
	actions   string // without "kms:", separated by spaces
	condition string // members of the Condition object, if there is one
}

func (s managedStatement) json() string {
	effect := "Allow"
	if s.deny {
		effect = "Deny"
	}
	action := `"kms:` + strings.ReplaceAll(s.actions, " ", `","kms:`) + `"`
	if strings.Contains(s.actions, " ") {
		action = "[" + action + "]"
	}
	text := fmt.Sprintf(`"Sid":%q,"Effect":%q,"Principal":{%s},"Action":%s,"Resource":"*"`,
		s.sid, effect, cmp.Or(s.principal, `"AWS":"*"`), action)
	if s.condition != "" {
		text += `,"Condition":{` + s.condition + `}`
	}
	return "{" + text + "}"
}

// managedPolicy returns a policy in the layout of GetKeyPolicy, so that the line numbers in
// explanations match that response.
func managedPolicy(id string, statements ...managedStatement) string {
	var list []string
	for _, s := range statements {
		list = append(list, s.json())
	}
	return policy.Layout(fmt.Sprintf(`{"Version":"2012-10-17","Id":%q,"Statement":[%s]}`, id, strings.Join(list, ",")), nil)
}
