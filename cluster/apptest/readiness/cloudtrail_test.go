package readiness

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

const someKey = "mrk-0123456789abcdef0123456789abcdef"

var (
	oneRecord = jsonText(trailRecord("Encrypt", someKey))
	// Another service's record, in which familiar names have other types.
	s3Record   = `{"eventVersion":"1.09","eventSource":"s3.amazonaws.com","requestParameters":"HIDDEN","resources":{}}`
	insight    = `{"eventVersion":"1.08","eventType":"AwsCloudTrailInsight","insightDetails":{"eventName":"Encrypt"}}`
	logFile    = `{"Records":[` + oneRecord + "," + s3Record + "," + insight + "," + oneRecord + `]}`
	digestFile = `{"awsAccountId":"111122223333","digestStartTime":"2026-03-01T11:00:00Z","logFiles":[{"s3Bucket":"b"}]}`
	lookupItem = `{"EventId":"1","EventName":"Encrypt","EventTime":1772366400.0,"EventSource":"kms.amazonaws.com",` +
		`"Resources":[{"ResourceType":"AWS::KMS::Key","ResourceName":"k"}],"CloudTrailEvent":` + jsonText(oneRecord) + `}`
)

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.String()
}

func inUTF16(text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

// countEncrypts returns the number of complete Encrypt records at a path, and the names of skipped files.
func countEncrypts(path string) (n int, skipped []string, err error) {
	err = readPath(path, func(r *record) error {
		if r.EventName == "Encrypt" && r.RequestParameters["keyId"] == someKey && r.UserIdentity.AccountID == owner {
			n++
		}
		return nil
	}, func(name, _ string) { skipped = append(skipped, filepath.Base(name)) })
	return n, skipped, err
}

var formats = map[string]struct {
	text string
	want int
}{
	"log file":           {logFile, 2},
	"gzipped":            {gzipped(logFile), 2},
	"concatenated":       {gzipped(digestFile) + gzipped(logFile) + gzipped(logFile), 4},
	"lookup-events":      {"{\n  \"Events\": [\n" + lookupItem + ",\n" + lookupItem + "],\n\"NextToken\": \"x\"}\n", 2},
	"token first":        {`{"NextToken":"x","Events":[` + lookupItem + `]}`, 1},
	"lines":              {oneRecord + "\r\n\r\n" + s3Record + "\n" + lookupItem + "\n" + oneRecord, 3},
	"array":              {"[" + oneRecord + "]", 1},
	"byte order mark":    {"\ufeff" + logFile, 2},
	"UTF-16":             {inUTF16(logFile), 2},
	"no records":         {`{"Records":[]}`, 0},
	"beyond record size": {`{"Records":[` + strings.Repeat(`{"pad":"`+strings.Repeat("x", 6<<20)+`",`+oneRecord[1:]+",", 3) + oneRecord + `]}`, 4},
}

func TestFormats(t *testing.T) {
	for name, c := range formats {
		if n, _, err := countEncrypts(writeFile(t, "trail", c.text)); n != c.want || err != nil {
			t.Errorf("%s: read %d records, want %d: %v", name, n, c.want, err)
		}
	}
}

func TestDamagedInputIsRejected(t *testing.T) {
	zipped := gzipped(logFile)
	for _, c := range []struct{ text, want string }{
		{logFile[:len(logFile)-2], "record 5: the file is truncated"},
		{logFile[:len(logFile)-20], "record 4: the file is truncated"},
		{oneRecord + "\n" + oneRecord[:30], "record 2: the file is truncated"},
		{zipped[:len(zipped)-4], "truncated"},
		{zipped[:len(zipped)-8] + "12345678", "checksum"},
		{oneRecord + "]" + oneRecord, "invalid character"},
		{oneRecord + "\nEVENTS\t1\n", "record 2: invalid character"},
		{`{"Records":[1]}`, "expected CloudTrail records"},
		{"", "the file is empty"},
		{gzipped(" \n"), "the file is empty"},
		{`{"eventsource":"kms.amazonaws.com","requestparameters":"{}"}`, "Athena's JSON: convert it with jq"},
		{`"eventversion","useridentity","eventname","awsregion"` + "\n", "is CSV: download"},
		{inUTF16("User name,Event time,Event name,AWS region\n"), "is CSV"},
		{inUTF16(logFile)[2:], "save the file as UTF-8"},
		{`{"events":[{"logStreamName":"s","message":"{}"}]}`, "CloudWatch Logs output"},
		{`{"detail-type":"AWS API Call via CloudTrail","detail":` + oneRecord + `}`, "EventBridge"},
		{"PK\x03\x04\x14\x00\xff", "ZIP archive: unzip it"},
		{"EVENTS\tAKIA\t{}", "--output json"},
		{`{"keys":[]}`, "expected CloudTrail records"},
		{jsonText(trailRecord("Encrypt", someKey, "resources", "x")), "cannot unmarshal string"},
		{`{"Records":[{"a":"` + strings.Repeat("x", maxRecordBytes), "limit of 16 MiB"},
		{strings.Repeat(`{"Records":`, 1<<20), "expected CloudTrail records"},
	} {
		if _, _, err := countEncrypts(writeFile(t, "trail", c.text)); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%.60q: got %v, want %q", c.text, err, c.want)
		}
	}
}

func TestDirectory(t *testing.T) {
	dir := t.TempDir()
	put := func(name, text string) {
		kmstest.OK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		kmstest.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	const logs = "AWSLogs/111122223333/CloudTrail/us-east-1/2026/03/01/111122223333_CloudTrail_us-east-1_20260301T1200Z_"
	put(logs+"a.json.gz", gzipped(logFile))
	put(logs+"b.json.gz", logFile) // a browser has unzipped it
	put("AWSLogs/111122223333/CloudTrail-Digest/us-east-1/digest.json.gz", gzipped(digestFile))
	put("AWSLogs/111122223333/Config/snapshot.json", `{"configurationItems":["`+strings.Repeat("x", maxRecordBytes)+`"]}`)
	put(path.Dir(logs)+"/._"+path.Base(logs)+"a.json.gz", "\x00\x05\x16\x07")
	put(logs+"a.json.gz:Zone.Identifier", "[ZoneTransfer]\r\nZoneId=3\r\n")
	put("desktop.ini", "[.ShellClassInfo]\r\n")
	put("report.json", "") // the shell creates it before the command runs
	put(".DS_Store", "\x00\x00\x00\x01Bud1\x00")
	link := filepath.Join(t.TempDir(), "link")
	kmstest.OK(t, os.Symlink(dir, link))
	others := []string{".DS_Store", "snapshot.json", "desktop.ini", "report.json"}
	if n, skipped, err := countEncrypts(link); n != 4 || !slices.Equal(skipped, others) {
		t.Errorf("read %d records and skipped %v: %v", n, skipped, err)
	}
	for _, c := range [][2]string{
		{logs + "c.json.gz", "<Error>AccessDenied</Error>"}, {logs + "c.json.gz", ""}, {"lookup.json", `{"Events":[{"a"x`},
	} {
		put(c[0], c[1])
		if _, _, err := countEncrypts(dir); !strings.Contains(fmt.Sprint(err), c[0]) {
			t.Errorf("content %q: error = %v, want one that names %s", c[1], err, c[0])
		}
		kmstest.OK(t, os.Remove(filepath.Join(dir, c[0])))
	}
}

func FuzzRead(f *testing.F) {
	for _, text := range []string{logFile, gzipped(logFile), lookupItem, inUTF16(oneRecord)} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		c := newCheck(nil, Options{Source: east, Target: west, External: true})
		r := &reader{add: func(r *record) error {
			c.add(r)
			return nil
		}}
		if err := r.read(bytes.NewReader(text)); c.Records != r.records {
			t.Errorf("read %d records, but counted %d: %v", r.records, c.Records, err)
		}
	})
}

// Contexts, sessions and addresses that differ in every record make no more groups than the policies tell apart.
func TestUntestedValuesDoNotSplitGroups(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		orders := allow(appRole, when("StringLike", "kms:EncryptionContext:order", "1*"))
		id := f.keyWith(direct, []object{orders})
		var records []object
		for i := range 300 {
			records = append(records, trailRecord("Encrypt", id,
				contextField, object{"order": fmt.Sprint(i), "trace": fmt.Sprint(i), fmt.Sprint("name", i): "x"},
				"userIdentity.arn", fmt.Sprint("arn:aws:sts::", owner, ":assumed-role/app/i-", i),
				"userIdentity.principalId", fmt.Sprint("AROAEXAMPLEEXAMPLE123:i-", i),
				"sourceIPAddress", fmt.Sprint("192.0.2.", i%256)))
		}
		r := f.check(records...)
		f.expect(r, "fails key-policy", "111 would work, 189 would fail", appRole+`  {"order":"0"}`)
		if len(r.Groups) != 2 {
			t.Errorf("got %d groups, want 2", len(r.Groups))
		}
	})
}

func TestRequestsBeyondTheLimitAreUnknown(t *testing.T) {
	c := newCheck(nil, Options{Source: east, Target: west, External: true})
	r := new(record)
	r.EventSource, r.EventName, r.AWSRegion = kmsSource, "GenerateRandom", east
	for i := range maxGroups + 2 {
		r.UserIdentity.ARN = fmt.Sprint("arn:aws:iam::", owner, ":user/", i)
		c.add(r)
	}
	groups := len(c.Groups)
	c.Groups = nil // they have no predictions
	if c.summarize(); groups != maxGroups || c.Requests[unknown] != 2 || !strings.Contains(c.Text(0), "only 20,000") {
		t.Errorf("%d groups, counts %v, notes %q", groups, c.Requests, c.Notes)
	}
}
