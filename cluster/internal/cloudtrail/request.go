package cloudtrail

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// A Request is the part of a recorded request that needs one permission.
type Request struct {
	region.RecordedRequest
	Name       string // the key ID, alias or ARN as the client sent it
	Material   string // ID of the key material that was used
	Incomplete bool   // the record lacks the request's parameters
}

// Requests returns one Request, or for ReEncrypt those of the source and the destination. external reports
// whether AWS served the request: its records lack facts that Meridian has in the identity file.
func (r *Record) Requests(external bool) []Request {
	if r.EventName != "ReEncrypt" {
		return []Request{r.request(r.EventName, "", external)}
	}
	from := r.request("ReEncryptFrom", "source", external)
	to := r.request("ReEncryptTo", "destination", external)
	sameKey := strconv.FormatBool(from.Key == to.Key)
	from.Facts["kms:reencryptonsamekey"], to.Facts["kms:reencryptonsamekey"] = sameKey, sameKey
	return []Request{from, to}
}

// parameterKeys maps the request parameters that are condition keys to those keys.
var parameterKeys = map[string]string{
	"EncryptionAlgorithm": "kms:encryptionalgorithm", "EncapsulationAlgorithm": "kms:encapsulationalgorithm",
	"KeyAgreementAlgorithm": "kms:keyagreementalgorithm", "KeyPairSpec": "kms:datakeypairspec",
	"MacAlgorithm": "kms:macalgorithm", "MessageType": "kms:messagetype", "SigningAlgorithm": "kms:signingalgorithm",
}

// request finds the caller, key and parameters for one permission. The parameters' names start with prefix.
func (r *Record) request(permission, prefix string, external bool) Request {
	field := func(in map[string]any, name string) any {
		name = prefix + name
		return in[strings.ToLower(name[:1])+name[1:]]
	}
	who, parameters := &r.UserIdentity, r.Parameters()
	q := Request{RecordedRequest: region.RecordedRequest{
		Principal:  who.ARN,
		Issuer:     who.SessionContext.SessionIssuer.ARN,
		Permission: permission,
		Context:    map[string]string{},
		External:   external,
	}}
	if r.OwnersCopy() {
		q.Principal = "arn:" + arn.PartitionOf(r.AWSRegion) + ":iam::" + who.AccountID + ":user/unnamed"
	} else if who.Type == "AWSService" {
		q.Principal = who.InvokedBy
	}
	context := field(parameters, "EncryptionContext")
	pairs, isObject := context.(map[string]any)
	for name, value := range pairs {
		q.Context[name] = fmt.Sprint(value)
	}
	q.Incomplete = (parameters == nil && permission != "GenerateRandom") || (context != nil && !isObject)
	q.Name, _ = field(parameters, "KeyId").(string)
	q.Material, _ = field(r.AdditionalEventData, "KeyMaterialId").(string)
	r.addCallerFacts(&q)
	if op, ok := kmsapi.Lookup(r.EventName); ok {
		input := op.New()
		for name, key := range parameterKeys {
			value, logged := field(parameters, name).(string)
			if _, applies := kmsapi.Text(input, name); logged || applies {
				q.Facts[key] = value
			}
		}
	}
	r.addKey(&q)
	return q
}

// addKey sets the ARN of the key that was used, and that of the alias if the request named one.
func (r *Record) addKey(req *Request) {
	name, _ := arn.Parse(req.Name)
	partition, account := arn.PartitionOf(r.AWSRegion), cmp.Or(name.Account, r.UserIdentity.AccountID)
	if name.Form.IsAlias() {
		req.Alias = arn.Alias{Partition: partition, Region: r.AWSRegion, Account: account, Name: name.ID}.String()
		req.Facts["kms:requestalias"] = name.ID
	} else if name.ID != "" {
		req.Key = arn.Key{Partition: partition, Region: r.AWSRegion, Account: account, ID: name.ID}.String()
	}
	for _, resource := range r.Resources {
		if _, err := arn.ParseKey(resource.ARN); err != nil { // an alias
			continue
		}
		req.Key = resource.ARN
		if req.Permission != "ReEncryptTo" { // ReEncrypt lists the source and then the destination
			return
		}
	}
}

// addCallerFacts sets the condition keys that describe the caller. An empty value is a fact that the record lacks.
func (r *Record) addCallerFacts(req *Request) {
	who, session := &r.UserIdentity, &r.UserIdentity.SessionContext
	req.Facts = map[string]string{
		"aws:sourceip": r.SourceIPAddress, "aws:useragent": r.UserAgent, "aws:userid": who.PrincipalID,
	}
	setIf := func(applies bool, value string, keys ...string) {
		for _, key := range keys {
			if applies {
				req.Facts[key] = value
			}
		}
	}
	_, notAnAddress := netip.ParseAddr(r.SourceIPAddress) // it can be a service's name
	setIf(notAnAddress != nil || r.VPCEndpointID != "", "", "aws:sourceip")
	setIf(who.Type == "AssumedRole", path.Base(who.ARN), "sts:rolesessionname")
	temporary := who.Type == "AssumedRole" || session.Attributes.CreationDate != ""
	setIf(temporary, session.Attributes.CreationDate, "aws:tokenissuetime")
	setIf(temporary, session.Attributes.MFAAuthenticated, "aws:multifactorauthpresent")
	setIf(session.SourceIdentity != "", session.SourceIdentity, "aws:sourceidentity")
	setIf(r.Meridian.SessionTags || req.External, "", "aws:principaltag/")
	setIf(req.External, "", "aws:principalorg", "aws:resourceorg")
	setIf(r.AdditionalEventData["recipient"] != nil || r.Meridian.Recipient, "", "kms:recipientattestation:")
	setIf(r.OwnersCopy(), "", "aws:principalarn", "aws:principaltype", "aws:username", "aws:sourceidentity",
		"aws:multifactorauth", "aws:tokenissuetime", "sts:")

	isService := who.Type == "AWSService"
	forwarded := who.InvokedBy != "" && !isService
	if forwarded {
		req.ViaService = viaService(who.InvokedBy, req.Context)
	}
	if forwarded && !req.External && req.ViaService != "kms" { // Meridian sets no address for such a request
		delete(req.Facts, "aws:sourceip")
	}
	setIf(forwarded, "", "aws:useragent")
	setIf(forwarded && req.External, "", "aws:calledvia")
	setIf(forwarded && req.ViaService == "", "", "kms:viaservice", "aws:viaawsservice")
	setIf(isService || (forwarded && req.External), "", "aws:sourcearn", "aws:sourceaccount", "aws:sourceorg")
}

// serviceSpellings maps the names that some services have in invokedBy to those in kms:ViaService.
var serviceSpellings = map[string]string{"fas.s3": "s3", "ec2-frontend-api": "ec2"}

// serviceContexts lists the encryption context keys that identify a service. The first match wins, because a
// service can add the key of one that it builds on, as RDS does with EBS.
var serviceContexts = []struct{ key, service string }{
	{"aws:s3:arn", "s3"},
	{"PARAMETER_ARN", "ssm"},
	{"SecretARN", "secretsmanager"},
	{"aws:dynamodb:tableName", "dynamodb"},
	{"aws:lambda:FunctionArn", "lambda"},
	{"aws:sqs:arn", "sqs"},
	{"aws:sns:topicArn", "sns"},
	{"aws:kinesis:arn", "kinesis"},
	{"aws:rds:db-id", "rds"},
	{"aws:ebs:id", "ec2"},
}

// viaService returns the first label of kms:ViaService for a request that a service forwarded, or "" if it is
// unknown. invokedBy is a host name, or "AWS Internal".
func viaService(invokedBy string, context map[string]string) string {
	name, _, isHost := strings.Cut(invokedBy, ".amazonaws.com")
	name = cmp.Or(serviceSpellings[name], name)
	if isHost && !strings.Contains(name, ".") {
		return name
	}
	for _, c := range serviceContexts {
		if context[c.key] != "" {
			return c.service
		}
	}
	return ""
}
