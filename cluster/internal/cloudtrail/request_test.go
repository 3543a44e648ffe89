package cloudtrail

import (
	"fmt"
	"testing"
)

const (
	keyA = "arn:aws:kms:us-east-1:111122223333:key/11111111-1111-4111-8111-111111111111"
	keyB = "arn:aws:kms:us-east-1:111122223333:key/22222222-2222-4222-8222-222222222222"
)

func TestDeniedReEncrypt(t *testing.T) {
	r, err := Parse(`{"eventName": "ReEncrypt", "awsRegion": "us-east-1", "errorCode": "AccessDenied",
		"userIdentity": {"type": "IAMUser", "arn": "arn:aws:iam::111122223333:user/ann", "accountId": "111122223333"},
		"requestParameters": null, "resources": [{"ARN": "` + keyA + `"}, {"ARN": "` + keyB + `"}],
		"meridian": {"requestParameters": {"destinationKeyId": "alias/b", "sourceEncryptionContext": {"app": "x"}}}}`)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"ReEncryptFrom " + keyA + "  map[app:x] false false",
		"ReEncryptTo " + keyB + " arn:aws:kms:us-east-1:111122223333:alias/b map[] false false",
	}
	requests := r.Requests(false)
	for i := range want {
		q := requests[i]
		got := fmt.Sprintln(q.Permission, q.Key, q.Alias, q.Context, q.Facts["kms:reencryptonsamekey"], q.Incomplete)
		if got != want[i]+"\n" {
			t.Errorf("got %swant %s", got, want[i])
		}
	}
}

func TestViaService(t *testing.T) {
	for _, c := range []struct {
		invokedBy string
		context   map[string]string
		want      string
	}{
		{"s3.amazonaws.com", nil, "s3"},
		{"ec2.amazonaws.com.cn", nil, "ec2"},
		{"fas.s3.amazonaws.com", nil, "s3"},
		{"ec2-frontend-api.amazonaws.com", nil, "ec2"},
		{"AWS Internal", map[string]string{"PARAMETER_ARN": "x"}, "ssm"},
		{"AWS Internal", map[string]string{"aws:ebs:id": "x", "aws:rds:db-id": "x"}, "rds"},
		{"AWS Internal", map[string]string{"app": "x"}, ""},
		{"replication.dynamodb.amazonaws.com", nil, ""},
	} {
		if got := viaService(c.invokedBy, c.context); got != c.want {
			t.Errorf("%s with %v: got %q, want %q", c.invokedBy, c.context, got, c.want)
		}
	}
}
