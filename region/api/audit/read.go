package audit

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// maxLine is the maximum length of an audit line in bytes. It exceeds the combined limits of a
// record's request, response and error message.
const maxLine = 1 << 20

// A Record is one line of an audit file, with the fields used for filtering decoded.
type Record struct {
	Line  string `json:"-"`
	Event struct {
		Name        string `json:"eventName"`
		ID          string `json:"eventID"`
		Region      string `json:"awsRegion"`
		ErrorCode   string `json:"errorCode"`
		ErrorText   string `json:"errorMessage"`
		Type        string `json:"eventType"`
		Recipient   string `json:"recipientAccountId"`
		RequestID   string `json:"requestID"`
		ReadOnly    bool   `json:"readOnly"`
		SourceIP    string `json:"sourceIPAddress"`
		UserAgent   string `json:"userAgent"`
		SharedEvent string `json:"sharedEventID"`
		Identity    struct {
			Type      string `json:"type"`
			ARN       string `json:"arn"`
			Account   string `json:"accountId"`
			InvokedBy string `json:"invokedBy"`
		} `json:"userIdentity"`
		Parameters struct {
			KeyID string `json:"keyId"`
		} `json:"requestParameters"`
		Resources []struct {
			ARN string `json:"ARN"`
		} `json:"resources"`
		Meridian struct {
			Node       string `json:"node"`
			TimeMillis int64  `json:"timeMillis"`
		} `json:"meridian"`
	}
}

// Concerns reports whether the record concerns the KMS key with the given ID or ARN.
func (r *Record) Concerns(key string) bool {
	is := func(arn string) bool { return arn == key || strings.HasSuffix(arn, ":key/"+key) }
	for _, k := range r.Event.Resources {
		if is(k.ARN) {
			return true
		}
	}
	return is(r.Event.Parameters.KeyID) // a cross-Region UpdatePrimaryRegion record lists no resources
}

// Subject returns the ARN of the record's first KMS key, or else of its first resource, or "".
func (r *Record) Subject() string {
	for _, resource := range r.Event.Resources {
		if strings.Contains(resource.ARN, ":key/") {
			return resource.ARN
		}
	}
	if len(r.Event.Resources) > 0 {
		return r.Event.Resources[0].ARN
	}
	return ""
}

// FailedWith reports whether the request failed with the given error code. The suffix "Exception" is
// optional, because CloudTrail writes AccessDenied where clients, and the records of earlier
// releases, have AccessDeniedException.
func (r *Record) FailedWith(code string) bool {
	recorded := strings.TrimSuffix(r.Event.ErrorCode, "Exception")
	return recorded != "" && recorded == strings.TrimSuffix(code, "Exception")
}

// Parse decodes one line of an audit file.
func Parse(line string) (*Record, error) {
	r := &Record{Line: line}
	if err := json.Unmarshal([]byte(line), &r.Event); err != nil {
		return nil, err
	}
	if r.Event.ErrorCode != "" && r.Event.Parameters.KeyID == "" {
		r.Event.Parameters.KeyID = omittedKeyID(line)
	}
	return r, nil
}

// omittedKeyID returns the KeyId of a request whose parameters are in the field "meridian", or "".
func omittedKeyID(line string) string {
	var record struct {
		Meridian struct {
			Parameters struct {
				KeyID string `json:"keyId"`
			} `json:"requestParameters"`
		} `json:"meridian"`
	}
	if json.Unmarshal([]byte(line), &record) != nil {
		return ""
	}
	return record.Meridian.Parameters.KeyID
}

// A Reader reads the audit records in a directory, oldest first, and follows file rotation.
type Reader struct {
	// Filter, if set, selects the lines to decode, which costs far more than searching their text.
	Filter func(line []byte) bool

	dir    string
	number uint64 // number of the current or most recently opened file
	file   *os.File
	buf    *bufio.Reader
	part   []byte // incomplete line read so far
	long   bool   // the current line exceeds maxLine and is being discarded
}

// NewReader returns a Reader for dir, which need not exist yet.
func NewReader(dir string) *Reader { return &Reader{dir: dir} }

// Read calls each for every complete record added since the last Read, and stops at the first
// error. It skips malformed lines, such as those torn by a crash.
func (r *Reader) Read(each func(*Record) error) error {
	for {
		if r.file == nil {
			opened, err := r.openNext()
			if err != nil || !opened {
				return err
			}
		}
		if err := r.readToEOF(each); err != nil {
			return err
		}
		existing, err := fileNumbers(r.dir)
		if err != nil {
			return err
		}
		if len(existing) == 0 || existing[len(existing)-1] <= r.number {
			return nil
		}
		// A newer file exists, so this one is final. Read any records appended before the rotation.
		if err := r.readToEOF(each); err != nil {
			return err
		}
		r.Close()
	}
}

// openNext opens the next audit file, skipping any that rotation has deleted.
func (r *Reader) openNext() (bool, error) {
	existing, err := fileNumbers(r.dir)
	if err != nil {
		return false, err
	}
	for _, n := range existing {
		if n <= r.number {
			continue
		}
		file, err := os.Open(filepath.Join(r.dir, fileName(n)))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		r.number, r.file, r.buf = n, file, bufio.NewReaderSize(file, 64<<10)
		return true, nil
	}
	return false, nil
}

// readToEOF calls each for the remaining records of the open file.
func (r *Reader) readToEOF(each func(*Record) error) error {
	for {
		piece, err := r.buf.ReadSlice('\n')
		if r.long = r.long || len(r.part)+len(piece) > maxLine; r.long {
			r.part = r.part[:0]
		} else {
			r.part = append(r.part, piece...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		line := bytes.TrimSuffix(r.part, []byte("\n"))
		r.part, r.long = r.part[:0], false
		if r.Filter != nil && !r.Filter(line) {
			continue
		}
		if record, err := Parse(string(line)); err == nil {
			if err := each(record); err != nil {
				return err
			}
		}
	}
}

// Close closes the current file.
func (r *Reader) Close() {
	if r.file != nil {
		r.file.Close()
	}
	r.file, r.part, r.long = nil, r.part[:0], false
}
