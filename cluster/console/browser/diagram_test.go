//go:build browser

package browser

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestDiagrams checks the saved sequence diagrams of three requests. If MERIDIAN_DIAGRAMS names a
// directory, it writes them there: `make diagrams` generates the manual's pictures this way.
func TestDiagrams(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/requests", 1440, 900)}
	p.dark(false)
	send := func(operation string, in map[string]any) {
		p.kms(operation, in, nil)
		p.follow("nav", "Requests", "Requests")
		p.follow("[aria-label=requests] tbody tr:first-child", operation, "Request ")
	}

	key := p.createKey()
	send("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west})
	p.waitText(".diagram", "Enabled at 1.2")
	p.saveDiagram("replicate-key", "The replica in eu-west-1 became usable after", "no key", "Creating replica: not usable",
		"Enabled replica: usable", "key record 1.1", "Raft commit ", "ReplicaAdded")
	p.audit("replicate")

	send("UpdatePrimaryRegion", map[string]any{"KeyId": key, "PrimaryRegion": west})
	p.waitText(".diagram", "Thawed")
	control(t, address, "POST /converge")
	p.until("no message is pending", `!document.querySelector('.diagram .pending')`)
	p.saveDiagram("update-primary-region", "The key in eu-west-1 became the primary (Enabled) after",
		"The key in us-east-1 became a replica (Enabled) after", "usable throughout", "Updating", "PrimaryRelinquished")

	key = p.createKey()
	control(t, address, `POST /partitions {"regions": ["us-east-1", "eu-west-1"]}`)
	send("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west})
	p.waitText(".diagram .lost", "key record 1.1")
	p.saveDiagram("replicate-key-partition", "The replica in eu-west-1 is not usable", "partitioned", "has not arrived")
	p.submit("#banner button")
	p.waitText(".diagram", "became usable")
	p.waitText(".diagram .lost", "key record 1.1")
	p.dark(true)
	p.audit("healed")
}

// saveDiagram presses "Save as SVG", and checks that the file is styled XML that has the texts.
func (p inspector) saveDiagram(name string, texts ...string) {
	p.Helper()
	file := value[string](p.page, `new Promise((resolve) => {
		URL.createObjectURL = (blob) => { resolve(blob.text()); return ''; };
		HTMLAnchorElement.prototype.click = () => {};
		document.querySelector('.diagram .save').click();
	})`)
	var svg struct {
		XMLName xml.Name `xml:"http://www.w3.org/2000/svg svg"`
	}
	if err := xml.Unmarshal([]byte(file), &svg); err != nil {
		p.Fatalf("%s: %v", name, err)
	}
	for _, text := range append(texts, `stroke="rgb(`) {
		if !strings.Contains(file, text) {
			p.Errorf("%s lacks %q", name, text)
		}
	}
	p.screenshot(name)
	if dir := os.Getenv("MERIDIAN_DIAGRAMS"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, name+".svg"), []byte(file), 0o644); err != nil {
			p.Fatal(err)
		}
	}
}
