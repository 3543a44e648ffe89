package readiness

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/cloudtrail"
	"github.com/meridian-kms/meridian/internal/textfile"
)

// maxRecordBytes limits the text that is held in memory at once.
const maxRecordBytes = 16 << 20

// record is a CloudTrail record, or another object that a file of records can hold.
type record struct {
	cloudtrail.Record
	EventID         string
	CloudTrailEvent string // set in an item of lookup-events, which holds the record as text
	DigestStartTime string // set in a digest file, which holds no records
}

var errNotCloudTrail = errors.New("expected CloudTrail records in JSON: a log file, the output of " +
	"`aws cloudtrail lookup-events --output json`, or one record per line")

var errEmpty = errors.New("the file is empty: download it again, or remove it")

// recordStart matches the start of any file that has records, even a damaged one.
var recordStart = regexp.MustCompile(`(?i)"(Records|Events|eventVersion|eventSource|userIdentity|EventId)"`)

// otherFormats recognizes exports that cannot be read, by the start of the file.
var otherFormats = []struct{ pattern, name, conversion string }{
	{`^PK\x03\x04`, "a ZIP archive", "unzip it"},
	{`^PAR1`, "Parquet", "pass the log files that it was made from"},
	{`"requestparameters"\s*:`, "Athena's JSON", "convert it with jq -c 'walk((fromjson? | iterables) // .)'"},
	{`"(ResultSet|QueryResultRows)"\s*:`, "a query result of Athena or CloudTrail Lake", "pass the trail's log files"},
	{`"logStreamName"\s*:`, "CloudWatch Logs output", "convert it with jq -r '.events[].message'"},
	{`"detail-type"\s*:`, "EventBridge events", "convert it with jq -c .detail"},
	{`(?i)^[^{\n]*event ?name"?,`, "CSV", "download the events as JSON instead, or pass the trail's log files"},
	{`^(EVENTS\t|Events:)`, "the AWS CLI's text or YAML", "run it again with --output json"},
}

// readPaths passes the records at the paths to add, and notes the files that it skips.
func (c *check) readPaths(paths []string, add func(*record) error) error {
	for _, path := range paths {
		err := readPath(path, add, func(name, why string) { c.Notes = append(c.Notes, "skipped "+name+": "+why) })
		if err != nil {
			return fmt.Errorf("%w: --cloudtrail: %w", client.ErrUsage, err)
		}
	}
	return nil
}

// readPath passes the records of a file, or of all files below a directory, to add.
func readPath(path string, add func(*record) error, skipped func(name, why string)) error {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return (&reader{add: add}).readFile(path)
	}
	// The slash makes WalkDir follow path if it is a symbolic link.
	return filepath.WalkDir(path+"/", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if strings.HasPrefix(entry.Name(), "._") || strings.HasSuffix(name, "Zone.Identifier") {
			return nil // the attributes of a download, as macOS and Windows store them
		}
		r := &reader{add: add}
		err = r.readFile(name)
		// Other services deliver files to the same bucket, but a file with the name of a log file must be one.
		isOther := errors.Is(err, errNotCloudTrail) || errors.Is(err, errEmpty)
		if isOther && r.records == 0 && !strings.Contains(entry.Name(), "_CloudTrail_") {
			skipped(name, cmp.Or(r.otherFormat(), "not CloudTrail"))
			return nil
		}
		return err
	})
}

// reader decodes one file, one record at a time.
type reader struct {
	add     func(*record) error
	records int
	start   []byte           // of the file, after gunzip
	text    io.LimitedReader // the limit is renewed after each record
	decoder *json.Decoder
}

func (r *reader) readFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	err = r.read(f)
	if err == nil {
		return nil
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok && syntax.Error() == "unexpected end of JSON input" {
		err = io.ErrUnexpectedEOF // since Go 1.27, the decoder reports some truncations as syntax errors
	}
	tooLarge := r.text.R != nil && r.text.N == 0
	format := r.otherFormat()
	switch {
	case format != "" && errors.As(err, new(*json.UnmarshalTypeError)):
		err = errors.New(format)
	case format != "" && r.records == 0:
		err = fmt.Errorf("%s; %w", format, errNotCloudTrail)
	case bytes.ContainsRune(r.start, 0) && recordStart.Match(bytes.ReplaceAll(r.start, []byte{0}, nil)):
		err = textfile.ErrNUL // a log in UTF-16 without a byte order mark must not be skipped as another kind of file
	case (tooLarge || errors.As(err, new(*json.SyntaxError))) && !recordStart.Match(r.start):
		err = errNotCloudTrail // such as a snapshot of AWS Config
	case tooLarge:
		err = fmt.Errorf("larger than the limit of %d MiB", maxRecordBytes>>20)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the file is truncated: download it again, or remove it")
	}
	return fmt.Errorf("%q, record %d: %w", name, r.records+1, err)
}

// otherFormat names the file's format and how to convert it, or returns "" unless it is one of otherFormats.
func (r *reader) otherFormat() string {
	for _, f := range otherFormats {
		if regexp.MustCompile(f.pattern).Match(r.start) {
			return "the file is " + f.name + ": " + f.conversion
		}
	}
	return ""
}

// read reads a sequence of JSON values, which may be gzipped.
func (r *reader) read(file io.Reader) (err error) {
	in := bufio.NewReader(file)
	if magic, _ := in.Peek(2); string(magic) == "\x1f\x8b" {
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return err
		}
		in = bufio.NewReader(unzipped)
	}
	in = textfile.NewReader(in)
	start, _ := in.Peek(in.Size()) // the decoder meets any error again
	r.start = bytes.Clone(start)
	r.text = io.LimitedReader{R: in, N: maxRecordBytes}
	r.decoder = json.NewDecoder(&r.text)
	empty := !r.decoder.More()
	for err == nil && r.decoder.More() {
		err = r.readValue(false)
	}
	if err == nil { // More hides read errors, and stops at a stray closing bracket
		if _, err = r.decoder.Token(); errors.Is(err, io.EOF) && r.text.N > 0 {
			err = nil
		}
	}
	if err == nil && empty {
		return errEmpty
	}
	return err
}

// readValue reads an array of records, an object that holds such an array, or the rest of a file of JSON lines.
func (r *reader) readValue(mustBeArray bool) error {
	open, err := r.decoder.Token()
	if err != nil && !errors.As(err, new(*json.SyntaxError)) {
		return err // a failed read says nothing about the format
	}
	isList := open == json.Delim('[')
	if isList {
		err = r.readItems()
	} else if mustBeArray || open != json.Delim('{') {
		return errNotCloudTrail
	}
	var fields []string
	for err == nil && r.decoder.More() {
		name, nameErr := r.decoder.Token()
		if name == "Records" || name == "Events" {
			isList = true
			err = r.readValue(true)
			continue
		}
		var value json.RawMessage
		err = cmp.Or(nameErr, r.decoder.Decode(&value))
		fields = append(fields, jsonText(name)+":"+string(value))
	}
	if err == nil {
		_, err = r.decoder.Token() // the closing bracket
	}
	if err != nil || isList {
		return err
	}
	before := r.records
	if err := r.readRecord("{" + strings.Join(fields, ",") + "}"); err != nil || r.records == before {
		return err // or it was a digest
	}
	return r.readItems() // more than twice as fast as field by field
}

func (r *reader) readItems() (err error) {
	for err == nil && r.decoder.More() {
		var item record
		err = r.unwrap(&item, r.decoder.Decode(&item))
	}
	return err
}

func (r *reader) readRecord(text string) error {
	var item record
	return r.unwrap(&item, json.Unmarshal([]byte(text), &item))
}

// unwrap passes on the record in a JSON object. err is the result of decoding that object.
func (r *reader) unwrap(item *record, err error) error {
	otherTypes := errors.As(err, new(*json.UnmarshalTypeError)) // other services may reuse a field's name
	switch {
	case item.CloudTrailEvent != "":
		return r.readRecord(item.CloudTrailEvent)
	case err != nil && (!otherTypes || item.EventSource == kmsSource):
		return err
	case item.DigestStartTime != "":
		return nil
	case item.EventVersion == "" && item.EventSource == "":
		return errNotCloudTrail
	}
	r.text.N = maxRecordBytes
	r.records++
	return r.add(item)
}
