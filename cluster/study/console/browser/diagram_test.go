//go:build browser

package browser

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestDiagrams checks the saved sequence diagrams of three requests. If MERIDIAN_DIAGRAMS names a
// directory, it writes them there: `make pictures` generates the manual's pictures this way.
func TestDiagrams(t *testing.T) {
	address := startServer(t, "serve")
	p := inspector{open(t, address+"/_meridian/#/requests", 1440, 900)}
	p.dark(false)
	send := func(operation string, in map[string]any) {
		p.kms(operation, in, nil)
		p.follow("nav", "Requests", "Requests")
		p.follow("[aria-label=requests] tbody tr:first-child", operation, "Request ")
	}

	drawEvents := func() { p.follow("#view", "Draw all commits and events", "Request ") }

	key := p.createKey()
	control(t, address, `PUT /lag {"profile": "aws-like"}`)
	send("ReplicateKey", map[string]any{"KeyId": key, "ReplicaRegion": west})
	p.waitText("[aria-label=events]", "Enabled at 1.2")
	control(t, address, "POST /converge")
	p.waitText(".diagram", "became usable")
	p.until("no message is pending", `!document.querySelector('.diagram').textContent.includes('has not arrived')`)
	p.saveDiagram("replicate-key", "lag profile aws-like", "was still Creating", "no key", "Creating replica: not usable",
		"Enabled replica: usable")
	p.checkBriefPicture()
	p.audit("replicate")
	p.checkDiagramFitsPhone()
	control(t, address, `PUT /lag {"profile": "instant"}`)

	send("UpdatePrimaryRegion", map[string]any{"KeyId": key, "PrimaryRegion": west})
	p.waitText(".diagram", "is no longer Updating")
	p.audit("move")
	drawEvents()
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
	p.waitText(".diagram .lost", "in a partition")
	p.dark(true)
	p.audit("healed")
}

// checkBriefPicture checks that the diagram is brief, and has the response while the replica is Creating.
func (ins inspector) checkBriefPicture() {
	ins.Helper()
	rows := value[[]string](ins.page, `[...document.querySelectorAll('.diagram :is(.arrow, .commit)')]
		.map((row) => [...row.querySelectorAll('text')].map((line) => line.textContent).join(' '))
		.map((text) => text.replace(/^\+.*? m?s |(?<=commit) \d+|, (after|delayed) .*/g, ''))`)
	want := []string{
		"ReplicateKey",
		"Raft commit ReplicateKey to eu-west-1",
		"NATS: key record 1.1",
		"Raft commit replica is Creating",
		"OK",
		"NATS: key material",
		"Raft commit replica is Enabled",
	}
	if !slices.Equal(rows, want) {
		ins.Errorf("the picture has the rows %q, want %q", rows, want)
	}
	const halfScreen = 450
	if height := value[int](ins.page, `document.querySelector('.diagram svg').clientHeight`); height > halfScreen {
		ins.Errorf("the picture is %d pixels high, want at most %d", height, halfScreen)
	}
}

func (ins inspector) checkDiagramFitsPhone() {
	ins.Helper()
	ins.do("resize", chromedp.EmulateViewport(390, 900))
	ins.until("the diagram fits", `document.querySelector('.diagram svg').getBoundingClientRect().right <= 390`)
	ins.do("resize", chromedp.EmulateViewport(1440, 900))
}

// saveDiagram presses "Save as SVG", and checks that the file is styled XML that has the texts.
func (ins inspector) saveDiagram(name string, texts ...string) {
	ins.Helper()
	file := value[string](ins.page, `new Promise((resolve) => {
		URL.createObjectURL = (blob) => { resolve(blob.text()); return ''; };
		HTMLAnchorElement.prototype.click = () => {};
		document.querySelector('.diagram .save').click();
	})`)
	var svg struct {
		XMLName xml.Name `xml:"http://www.w3.org/2000/svg svg"`
	}
	if err := xml.Unmarshal([]byte(file), &svg); err != nil {
		ins.Fatalf("%s: %v", name, err)
	}
	for _, text := range append(texts, `stroke="rgb(`) {
		if !strings.Contains(file, text) {
			ins.Errorf("%s lacks %q", name, text)
		}
	}
	ins.screenshot(name)
	if dir := os.Getenv("MERIDIAN_DIAGRAMS"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, name+".svg"), []byte(file), 0o644); err != nil {
			ins.Fatal(err)
		}
	}
}
