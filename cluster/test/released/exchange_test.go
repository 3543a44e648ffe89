package released

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// An exchange is a KMS request and an earlier release's response. Later versions must return the
// same response, but may add fields.
type exchange struct {
	Region    string         `json:"region"`
	Operation string         `json:"operation"`
	Input     map[string]any `json:"input"`
	Output    map[string]any `json:"output,omitempty"`
	Error     string         `json:"error,omitempty"` // API error code
}

// send sends the exchange's request to endpoint and returns a copy with the new response.
func (e exchange) send(client *http.Client, endpoint string) (exchange, error) {
	e.Output, e.Error = nil, ""
	body, err := json.Marshal(e.Input)
	if err != nil {
		return e, err
	}
	r, err := http.NewRequest(http.MethodPost, endpoint, bytes.NewReader(body))
	if err != nil {
		return e, err
	}
	r.Header.Set("X-Amz-Target", "TrentService."+e.Operation)
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	hash := sha256.Sum256(body)
	err = signer.NewSigner().SignHTTP(r.Context(), aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, r, hex.EncodeToString(hash[:]), "kms", e.Region, time.Now())
	if err != nil {
		return e, err
	}
	resp, err := client.Do(r)
	if err != nil {
		return e, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return e, err
	}
	if len(text) > 0 {
		if err := json.Unmarshal(text, &e.Output); err != nil {
			return e, fmt.Errorf("%s: %w", text, err)
		}
	}
	if resp.StatusCode != http.StatusOK {
		code, _ := e.Output["__type"].(string)
		e.Error, e.Output = code[strings.LastIndexByte(code, '#')+1:], nil
	}
	return e, nil
}

// regressions lists the values of an earlier JSON response that are missing or different in a later
// one. Added fields are allowed.
func regressions(old, current any, path string) (found []string) {
	switch old := old.(type) {
	case map[string]any:
		now, ok := current.(map[string]any)
		if !ok {
			return []string{fmt.Sprintf("%s: %v became %v", path, old, current)}
		}
		for name, value := range old {
			found = append(found, regressions(value, now[name], path+"."+name)...)
		}
	case []any:
		now, ok := current.([]any)
		if !ok || len(now) != len(old) {
			return []string{fmt.Sprintf("%s: %v became %v", path, old, current)}
		}
		for _, one := range old { // list order may differ between releases
			if !slices.ContainsFunc(now, func(other any) bool { return len(regressions(one, other, path)) == 0 }) {
				found = append(found, fmt.Sprintf("%s: %v is not in %v", path, one, now))
			}
		}
	case string:
		now, _ := current.(string)
		var one, other map[string]any // compare embedded JSON, such as a policy, structurally
		if json.Unmarshal([]byte(old), &one) == nil && json.Unmarshal([]byte(now), &other) == nil {
			return regressions(one, other, path)
		}
		if old != now && !strings.HasSuffix(now, ":key/"+old) { // a key ID may be replaced by the same key's ARN
			return []string{fmt.Sprintf("%s: %v became %v", path, old, current)}
		}
	default:
		if old != current {
			return []string{fmt.Sprintf("%s: %v became %v", path, old, current)}
		}
	}
	return found
}
