package stack

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

const (
	keyPrefix = "arn:aws:kms:us-east-1:000000000000:key/"
	secretARN = "arn:aws:secretsmanager:us-east-1:000000000000:secret:db-AbCdEf"
)

// fakeKMS accepts every request, for tests of which requests are made. It resolves any name but a key ARN to
// keyPrefix and the name's last path element. It never fails: tests of KMS errors use withRealKMS.
type fakeKMS struct{}

func (k *fakeKMS) Account(_ *http.Request, caller Credentials) (string, *kmsapi.Error) {
	if len(caller.AccessKey) == 12 {
		return caller.AccessKey, nil
	}
	return "", nil
}

func (k *fakeKMS) Call(_ *http.Request, r KMSRequest) ([]byte, *kmsapi.Error) {
	key := decodeObject(r.Body).text("KeyId")
	resolved := keyPrefix + key[strings.LastIndex(key, "/")+1:]
	if strings.HasPrefix(key, "arn:") && strings.Contains(key, ":key/") {
		resolved = key
	}
	return object{"KeyId": resolved, "KeyMetadata": object{"Arn": resolved}}.encode(), nil
}

// recordedKMS records the requests that it passes on.
type recordedKMS struct {
	KMS
	requests []string
}

func (k *recordedKMS) Call(client *http.Request, r KMSRequest) ([]byte, *kmsapi.Error) {
	in := decodeObject(r.Body)
	key := in.text("KeyId")
	words := []string{r.Region, r.Operation, key}
	for _, context := range in.objects("EncryptionContext") {
		for _, name := range slices.Sorted(maps.Keys(context)) {
			words = append(words, context.text(name))
		}
	}
	if r.SourceARN != "" {
		words = append(words, "as", r.Service)
	}
	k.requests = append(k.requests, strings.Join(words, " "))
	return k.KMS.Call(client, r)
}

// scripted is a proxy whose backend returns canned responses.
type scripted struct {
	t       *testing.T
	proxy   *Proxy
	kms     recordedKMS
	log     strings.Builder
	replies map[string]string // by operation, or by method and target; headers, or status=CODE, precede a "|"
	seen    []string          // the keys of the backend's requests
	scopes  []string          // the account, Region and host of each of them
	last    *http.Request
	body    string // of last
}

func newScripted(t *testing.T, replies map[string]string) *scripted {
	s := &scripted{t: t, replies: replies, kms: recordedKMS{KMS: new(fakeKMS)}}
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close") // an idle socket would stop virtual time
		body, _ := io.ReadAll(r.Body)
		name := r.Method + " " + r.RequestURI
		if _, operation, ok := strings.Cut(r.Header.Get("X-Amz-Target"), "."); ok {
			name = operation
		}
		s.seen = append(s.seen, name)
		s.scopes = append(s.scopes, r.Header.Get(accountHeader)+" "+sigv4.ScopeRegion(r)+" "+r.Host)
		s.last, s.body = r, string(body)
		reply, ok := s.replies[name]
		switch {
		case !ok:
			w.WriteHeader(http.StatusNotFound)
		case reply == "crash":
			w.WriteHeader(http.StatusInternalServerError)
		}
		if headers, rest, ok := strings.Cut(reply, "|"); ok {
			setHeaders(w.Header(), headers)
			reply = rest
			if status, err := strconv.Atoi(w.Header().Get("Status")); err == nil {
				w.WriteHeader(status)
			}
		}
		fmt.Fprint(w, reply)
	}))
	t.Cleanup(backend.Close)
	var err error
	if s.proxy, err = NewProxy(backend.URL, &fixture{}, slog.New(slog.NewTextHandler(&s.log, nil))); err != nil {
		t.Fatal(err)
	}
	s.proxy.EnforceKeys = true
	s.proxy.SetKMS(&s.kms)
	return s
}

// setHeaders sets the NAME=VALUE words of text, in which "sse" abbreviates encryptionHeader.
func setHeaders(h http.Header, text string) {
	for word := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(word, "=")
		h.Set(strings.Replace(name, "sse", encryptionHeader, 1), value)
	}
}

// send sends "s3 METHOD URL HEADERS..." or "SERVICE OPERATION JSON", and clears the earlier records.
func (s *scripted) send(request string) *httptest.ResponseRecorder {
	s.forget()
	words := strings.SplitN(request, " ", 3)
	var r *http.Request
	if words[0] == "s3" {
		target, headers, _ := strings.Cut(words[2], " ")
		if strings.HasPrefix(target, "/") {
			target = "http://localhost" + target
		}
		r = sign(httptest.NewRequest(words[1], target, nil), "s3")
		setHeaders(r.Header, headers)
	} else {
		r = sign(httptest.NewRequest(http.MethodPost, "/", strings.NewReader(words[2])), words[0])
		r.Header.Set("X-Amz-Target", "Service."+words[1])
		r.Header.Set("Accept-Encoding", "gzip")
	}
	w := httptest.NewRecorder()
	s.proxy.ServeHTTP(w, r)
	return w
}

func (s *scripted) forget() {
	s.seen, s.scopes = nil, nil
	s.kms.requests = nil
}

// expect sends a request that must succeed, and compares its KMS requests and its number of lookups.
func (s *scripted) expect(request string, lookups int, kmsRequests ...string) string {
	s.t.Helper()
	w := s.send(request)
	if w.Code != http.StatusOK || len(s.seen) != lookups+1 || !slices.Equal(s.kms.requests, kmsRequests) {
		s.t.Errorf("%s: %d %s\nbackend: %q, want %d lookups\n got KMS: %q\nwant KMS: %q",
			request, w.Code, w.Body, s.seen, lookups, s.kms.requests, kmsRequests)
	}
	return w.Body.String()
}

func bucketEncryption(key string, bucketKey bool) string {
	return fmt.Sprintf("<C><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>"+
		"<KMSMasterKeyID>%s</KMSMasterKeyID></ApplyServerSideEncryptionByDefault>"+
		"<BucketKeyEnabled>%t</BucketKeyEnabled></Rule></C>", key, bucketKey)
}

func TestS3KeyRequests(t *testing.T) {
	const west = "arn:aws:kms:eu-west-1:000000000000:key/w"
	s := newScripted(t, map[string]string{
		"GET /b?encryption=":      bucketEncryption("alias/k", false),
		"GET /shared?encryption=": bucketEncryption("", true),
		"PUT /b/o":                "", "PUT /plain/o": "", "PUT /shared/o": "", "PUT /o": "", "PUT /b/o?tagging": "",
		"PUT /plain/o?x-amz-server-side-encryption=aws:kms": "",
		"GET /b/o":                    "sse=aws:kms sse-aws-kms-key-id=" + keyPrefix + "k|data",
		"GET /b/dual":                 "sse=aws:kms:dsse|data",
		"GET /plain/o":                "sse=AES256|data",
		"GET /shared/o":               "sse=aws:kms sse-bucket-key-enabled=true|data",
		"HEAD /far/a%20b?versionId=1": "sse=aws:kms sse-aws-kms-key-id=" + west + "|",
		"POST /b/o?uploads":           "<R><UploadId>u</UploadId></R>",
		"PUT /b/o?uploadId=u":         "", "POST /b/o?uploadId=u": "", "GET /b/o?uploadId=u": "", "DELETE /b/o?uploadId=u": "",
	})
	const (
		generate = "us-east-1 GenerateDataKey alias/k arn:aws:s3:::b/o"
		decrypt  = "us-east-1 Decrypt " + keyPrefix + "k arn:aws:s3:::b/o"
		source   = "eu-west-1 Decrypt " + west + " arn:aws:s3:::far/a b"
		copyFrom = " x-amz-copy-source=far/a%20b?versionId=1"
	)
	s.expect("s3 PUT /b/o", 1, generate)
	if got := s.last.Header.Get(keyHeader); got != keyPrefix+"k" {
		t.Errorf("the backend stores the key %q, want its ARN", got)
	}
	s.expect("s3 PUT http://b.s3.localhost/o", 1, generate)
	s.expect("s3 PUT /plain/o", 1)
	s.expect("s3 PUT /b/o sse=AES256", 0)
	s.expect("s3 PUT /b/o sse-customer-algorithm=AES256", 0)
	s.expect("s3 PUT /b/o?tagging", 0)
	s.expect("s3 PUT /b/o sse=aws:kms", 1, "us-east-1 GenerateDataKey alias/aws/s3 arn:aws:s3:::b/o")
	s.expect("s3 PUT /plain/o?x-amz-server-side-encryption=aws:kms", 1, "us-east-1 GenerateDataKey alias/aws/s3 arn:aws:s3:::plain/o")
	s.expect("s3 PUT /shared/o", 1, "us-east-1 GenerateDataKey alias/aws/s3 arn:aws:s3:::shared")
	s.expect("s3 PUT /shared/o sse=aws:kms sse-bucket-key-enabled=false", 0, "us-east-1 GenerateDataKey alias/aws/s3 arn:aws:s3:::shared/o")
	s.expect("s3 GET /b/o", 0, decrypt)
	s.expect("s3 GET /plain/o", 0)
	s.expect("s3 GET /b/dual", 0)
	s.expect("s3 GET /shared/o", 0, "us-east-1 Decrypt alias/aws/s3 arn:aws:s3:::shared")
	s.expect("s3 PUT /b/o"+copyFrom, 2, source, generate)
	for _, end := range []string{"POST", "DELETE"} {
		s.expect("s3 POST /b/o?uploads", 1, generate)
		s.expect("s3 PUT /b/o?uploadId=u", 0, decrypt)
		s.expect("s3 PUT /b/o?uploadId=u"+copyFrom, 1, source, decrypt)
		s.expect("s3 GET /b/o?uploadId=u", 0)
		s.expect("s3 "+end+" /b/o?uploadId=u", 0)
		s.expect("s3 PUT /b/o?uploadId=u", 0)
	}

	if w := s.send("s3 GET /b/o Authorization= Content-Type=multipart/form-data"); !strings.Contains(w.Body.String(), "Signature Version 4") {
		t.Errorf("a read without SigV4: %d %s", w.Code, w.Body)
	}
	if w := s.send("s3 GET /b/o Authorization="); !strings.Contains(w.Body.String(), "Signature Version 4") {
		t.Errorf("an anonymous read: %d %s", w.Code, w.Body)
	}
	s.replies["GET /b?encryption="] = "crash"
	if w := s.send("s3 PUT /b/o"); w.Code != http.StatusBadGateway {
		t.Errorf("a write whose key cannot be looked up: %d %s", w.Code, w.Body)
	}
	s.proxy.EnforceKeys = false
	s.expect("s3 PUT /b/o sse=aws:kms", 0)
	s.expect("s3 GET /b/o", 0)
}

func TestHostBucket(t *testing.T) {
	for host, want := range map[string]string{
		"127.0.0.1:4566": "", "[::1]:4566": "", "localhost:4566": "", "meridian": "", "host.docker.internal": "",
		"localhost.localstack.cloud": "", "s3.localhost.localstack.cloud": "", "s3-eu-west-1.amazonaws.com": "",
		"kms.test.svc.cluster.local:4566": "",
		"b.localhost:4566":                "b", "A.b.s3.localhost.localstack.cloud": "a.b", "b.s3-eu-west-1.amazonaws.com": "b",
		"s3-logs.localhost": "s3-logs",
	} {
		if got := HostBucket(host); got != want {
			t.Errorf("HostBucket(%q) = %q, want %q", host, got, want)
		}
	}
}

func TestSecretKeyRequests(t *testing.T) {
	value := `{"ARN":"` + secretARN + `","VersionId":"v1"}`
	s := newScripted(t, map[string]string{
		"CreateSecret": value, "PutSecretValue": value, "UpdateSecret": value, "GetSecretValue": value,
		"DescribeSecret":      `{"ARN":"` + secretARN + `","KmsKeyId":"alias/k"}`,
		"BatchGetSecretValue": `{"SecretValues":[` + value + `]}`,
	})
	s.withRealKMS(func(t *testing.T) {
		key := s.createKey("us-east-1", "alias/k")
		const created = " arn:aws:secretsmanager:us-east-1:000000000000:secret:db-XXXXXX "
		s.expect(`secretsmanager GetSecretValue {"SecretId":"db"}`, 1, "us-east-1 Decrypt alias/k "+secretARN+" v1")
		s.expect(`secretsmanager CreateSecret {"Name":"db"}`, 0)
		s.expect(`secretsmanager CreateSecret {"Name":"db","SecretBinary":"eA==","ClientRequestToken":"v1"}`, 0,
			"us-east-1 GenerateDataKey alias/aws/secretsmanager"+created+"v1")
		s.expect(`secretsmanager CreateSecret {"Name":"db","KmsKeyId":"alias/k","SecretString":"x","ClientRequestToken":"v1"}`, 0,
			"us-east-1 GenerateDataKey alias/k"+created+validationVersion,
			"us-east-1 Decrypt alias/k"+created+validationVersion,
			"us-east-1 GenerateDataKey alias/k"+created+"v1")
		// The version keeps the key that the alias had.
		s.expect(`secretsmanager GetSecretValue {"SecretId":"db"}`, 1, "us-east-1 Decrypt "+key+" "+secretARN+" v1")
		s.expect(`secretsmanager PutSecretValue {"SecretId":"db","SecretString":"y","ClientRequestToken":"v2"}`, 1,
			"us-east-1 GenerateDataKey alias/k "+secretARN+" v2")
		s.expect(`secretsmanager UpdateSecret {"SecretId":"db","Description":"d"}`, 1)

		s.change("DisableKey", key)
		batch := s.expect(`secretsmanager BatchGetSecretValue {}`, 1, "us-east-1 Decrypt "+key+" "+secretARN+" v1")
		if !strings.Contains(batch, `"SecretValues":[]`) || !strings.Contains(batch, `"ErrorCode":"DecryptionFailure"`) {
			t.Errorf("a batch with an unreadable secret: %s", batch)
		}
	})
}

func TestSecretOfAnotherAccount(t *testing.T) {
	const other = "arn:aws:secretsmanager:us-east-1:444455556666:secret:db-AbCdEf"
	s := newScripted(t, map[string]string{"GetSecretValue": `{"ARN":"` + other + `","VersionId":"v1"}`})
	read := `secretsmanager GetSecretValue {"SecretId":"` + other + `"}`
	for key, resource := range map[string]string{"k": "key/k", "alias/k": "alias/k"} {
		s.replies["DescribeSecret"] = `{"ARN":"` + other + `","KmsKeyId":"` + key + `"}`
		s.expect(read, 1, "us-east-1 Decrypt arn:aws:kms:us-east-1:444455556666:"+resource+" "+other+" v1")
	}
	if got := s.last.Header.Get(accountHeader); got != "444455556666" {
		t.Errorf("the backend was asked in account %s", got)
	}
	s.replies["DescribeSecret"] = `{"ARN":"` + other + `"}`
	for _, request := range []string{read, `secretsmanager PutSecretValue {"SecretId":"` + other + `","SecretString":"x"}`} {
		if w := s.send(request); !strings.Contains(w.Body.String(), "InvalidRequestException") {
			t.Errorf("%s under the AWS managed key: %d %s", request, w.Code, w.Body)
		}
	}
}

func TestReplicaSecret(t *testing.T) {
	replica := strings.Replace(secretARN, "us-east-1", "eu-west-1", 1)
	described := `{"ARN":"` + secretARN + `","KmsKeyId":"alias/p","ReplicationStatus":[{"Region":"eu-west-1","Status":"InSync"}]}`
	s := newScripted(t, map[string]string{
		"DescribeSecret": described,
		"GetSecretValue": `{"ARN":"` + replica + `","VersionId":"v1"}`,
		// moto returns the request's SecretId in place of the ARN.
		"ReplicateSecretToRegions": strings.Replace(described, secretARN, "db", 1),
	})
	s.withRealKMS(func(t *testing.T) {
		s.createKey("us-east-1", "alias/p")
		replicaKey := s.createKey("eu-west-1", "alias/r")
		replicate := func() string {
			s.replies["DescribeSecret"] = described
			out := s.expect(`secretsmanager ReplicateSecretToRegions {"SecretId":"db","AddReplicaRegions":[{"Region":"eu-west-1","KmsKeyId":"alias/r"}]}`, 1,
				"us-east-1 Decrypt alias/p "+secretARN+" "+validationVersion, "eu-west-1 GenerateDataKey alias/r "+replica+" "+validationVersion)
			s.replies["DescribeSecret"] = `{"ARN":"` + replica + `","KmsKeyId":"alias/p","PrimaryRegion":"us-east-1"}`
			return out
		}
		const read = `secretsmanager GetSecretValue {"SecretId":"db"}`
		s.change("DisableKey", replicaKey)
		if out := replicate(); !strings.Contains(out, `"Status":"Failed","StatusMessage":"Replication failed`) {
			t.Errorf("with a disabled replica key: %s", out)
		}
		if w := s.send(read); !strings.Contains(w.Body.String(), "ResourceNotFoundException") {
			t.Errorf("reading a failed replica: %d %s", w.Code, w.Body)
		}
		s.change("EnableKey", replicaKey)
		if out := replicate(); !strings.Contains(out, `"KmsKeyId":"alias/r","Region":"eu-west-1","Status":"InSync"`) {
			t.Errorf("with a usable replica key: %s", out)
		}
		s.expect(read, 1, "eu-west-1 Decrypt alias/r "+replica+" v1")
		if out := s.expect(`secretsmanager DescribeSecret {"SecretId":"db"}`, 0); !strings.Contains(out, `"KmsKeyId":"alias/r"`) {
			t.Errorf("the replica is described as %s", out)
		}
	})
}

func TestParameterAndLogKeyRequests(t *testing.T) {
	const parameter = " arn:aws:ssm:us-east-1:000000000000:parameter/app/db"
	stored := `{"Name":"/app/db","Type":"SecureString","Version":1}`
	s := newScripted(t, map[string]string{
		"PutParameter": `{"Version":1}`, "CreateLogGroup": "{}", "AssociateKmsKey": "{}",
		"GetParameter":        `{"Parameter":` + stored + `}`,
		"GetParametersByPath": `{"Parameters":[{"Name":"/app/url","Type":"String"},` + stored + `]}`,
		"GetParameterHistory": `{"Parameters":[{"Name":"/app/db","Type":"SecureString","Version":7,"KeyId":"old"}]}`,
		"DescribeParameters":  `{"Parameters":[{"Type":"SecureString","KeyId":"alias/k","Tier":"Advanced"}]}`,
	})
	s.expect(`ssm GetParameter {}`, 0)
	s.expect(`ssm GetParameter {"WithDecryption":true}`, 1, "us-east-1 Decrypt alias/k"+parameter)
	s.expect(`ssm PutParameter {"Name":"/app/db","Type":"String","Overwrite":true}`, 0)
	s.expect(`ssm PutParameter {"Name":"/app/db","Type":"SecureString"}`, 0, "us-east-1 Encrypt alias/aws/ssm"+parameter)
	s.expect(`ssm PutParameter {"Name":"/app/db","Overwrite":true,"Type":"SecureString","KeyId":"next"}`, 1,
		"us-east-1 GenerateDataKey next"+parameter)
	s.expect(`ssm PutParameter {"Name":"/app/db","Overwrite":true}`, 1, "us-east-1 GenerateDataKey alias/k"+parameter)
	s.expect(`ssm PutParameter {"Name":"/app/db","Type":"SecureString","KeyId":"new","Tier":"Advanced","Overwrite":true}`, 0,
		"us-east-1 GenerateDataKey new"+parameter)
	s.expect(`ssm PutParameter {"Name":"/app/db","Type":"SecureString","Overwrite":true}`, 1,
		"us-east-1 GenerateDataKey alias/k"+parameter)
	s.expect(`ssm GetParametersByPath {"WithDecryption":true}`, 0, "us-east-1 Decrypt "+keyPrefix+"k"+parameter)
	s.expect(`ssm GetParameterHistory {"WithDecryption":true}`, 0, "us-east-1 Decrypt old"+parameter)
	s.replies["GetParameter"] = `{"Parameter":{"Name":"` + parameter[1:] + `","Type":"SecureString","Version":1}}`
	s.expect(`ssm GetParameter {"WithDecryption":true}`, 0, "us-east-1 Decrypt "+keyPrefix+"k"+parameter)
	s.replies["GetParameter"] = `{"Parameter":{"Name":"/aws/reference/secretsmanager/db","Type":"SecureString"}}`
	s.replies["DescribeParameters"] = `{"Parameters":[]}`
	s.expect(`ssm GetParameter {"WithDecryption":true}`, 1)

	const group = "us-east-1 GenerateDataKey k arn:aws:logs:us-east-1:000000000000:log-group:g as logs"
	s.expect(`logs CreateLogGroup {"logGroupName":"g"}`, 0)
	s.expect(`logs CreateLogGroup {"logGroupName":"g","kmsKeyId":"k"}`, 0, group)
	s.expect(`logs AssociateKmsKey {"logGroupName":"g","kmsKeyId":"k"}`, 0, group)
}

func TestBackendKeyIsRejected(t *testing.T) {
	const aliasARN = "arn:aws:kms:us-east-1:000000000000:alias/stack"
	s := newScripted(t, map[string]string{
		"PutParameter":     "{}",
		"ListResourceTags": "{}",
		"ListAliases":      `{"Aliases":[{"AliasName":"alias/stack","AliasArn":"` + aliasARN + `"}]}`,
	})
	s.withRealKMS(func(t *testing.T) {
		for key, inBackend := range map[string]bool{missingKey: true, "alias/stack": true, aliasARN: true, "alias/other": false} {
			w := s.send(`ssm PutParameter {"Name":"p","Type":"SecureString","KeyId":"` + key + `"}`)
			if w.Code != 400 || strings.Contains(w.Body.String(), "only in the emulator") != inBackend {
				t.Errorf("%s: got %d %s, want 400, and an explanation = %t", key, w.Code, w.Body, inBackend)
			}
		}
	})
}

func TestKeysOfTheBackendAreTranslated(t *testing.T) {
	s := newScripted(t, map[string]string{
		"DescribeTable": `{"Key":"` + keyPrefix + `default"}`,
		"GetItem":       `{"Key":"` + keyPrefix + `default"}`,
		"ListAliases": `{"Aliases":[{"AliasName":"alias/aws/dynamodb","TargetKeyId":"default"},` +
			`{"AliasName":"alias/meridian/mine","TargetKeyId":"proxy"},{"AliasName":"alias/stack","TargetKeyId":"other"}]}`,
		"CreateKey":   `{"KeyMetadata":{"KeyId":"proxy","Arn":"` + keyPrefix + `proxy"}}`,
		"CreateAlias": "{}",
		"POST /":      "<K>" + keyPrefix + "proxy</K><K>" + keyPrefix + "other</K>",
	})
	s.proxy.EnforceKeys = false
	for _, lookups := range []int{1, 0} {
		out := s.expect("dynamodb DescribeTable {}", lookups, "us-east-1 DescribeKey alias/aws/dynamodb")
		if !strings.Contains(out, keyPrefix+"dynamodb") {
			t.Errorf("the table reports %s", out)
		}
	}
	s.expect("dynamodb GetItem {}", 0)

	query := func(service, form string) string {
		r, w := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(form)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		s.proxy.ServeHTTP(w, sign(r, service))
		return w.Body.String()
	}
	if out, want := query("rds", "Action=DescribeDBSnapshots"), "<K>"+keyPrefix+"mine</K><K>"+keyPrefix+"other</K>"; out != want {
		t.Errorf("got %s, want %s", out, want)
	}
	for _, tt := range []struct{ service, form, want string }{
		{"rds", "Action=CopyDBSnapshot&KmsKeyId=mine", "proxy"},
		{"rds", "Action=CreateDBInstance&MasterUserSecretKmsKeyId=mine", "proxy"},
		{"rds", "Action=CreateDBInstance&KmsKeyId=mine", "mine"},
		{"ec2", "Action=ModifyEbsDefaultKmsKeyId&KmsKeyId=mine", "proxy"},
		{"ses", "Action=CreateReceiptRule&Rule.Actions.member.1.S3Action.KmsKeyArn=mine", "proxy"},
	} {
		if query(tt.service, tt.form); !strings.HasSuffix(s.body, tt.want) {
			t.Errorf("%s: the backend got %s, want the key %s", tt.form, s.body, tt.want)
		}
	}
}

func TestMemoKeepsRecentEntriesOnly(t *testing.T) {
	var m memo[int]
	const total = 2*maxRemembered + 1
	for i := range total {
		m.put(fmt.Sprint(i), i)
	}
	if _, ok := m.get("0"); ok {
		t.Error("the oldest entry was kept")
	}
	oldestKept := fmt.Sprint(total - maxRemembered)
	if got, _ := m.get(oldestKept); got != total-maxRemembered {
		t.Errorf("entry %s is %d", oldestKept, got)
	}
	m.delete(oldestKept)
	if _, ok := m.get(oldestKept); ok {
		t.Error("a deleted entry was kept")
	}
}

// TestManualListsEveryKeyCheck compares the table in docs/stack.md with keyChecks.
func TestManualListsEveryKeyCheck(t *testing.T) {
	page, err := os.ReadFile("../../../docs/stack.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(s3|secretsmanager|ssm|logs)` ([^|]+) \\|").FindAllStringSubmatch(string(page), -1) {
		for operation := range strings.SplitSeq(row[2], ", ") {
			listed = append(listed, row[1]+":"+operation)
		}
	}
	slices.Sort(listed)
	if want := slices.Sorted(maps.Keys(keyChecks)); !slices.Equal(listed, want) {
		t.Errorf("the manual lists %q, want %q", listed, want)
	}
}
