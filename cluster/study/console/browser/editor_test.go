//go:build browser

package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp/kb"
)

func TestEditorOnACluster(t *testing.T) { testEditor(t, startConsole(t), 1440) }

func TestEditorOnTheSite(t *testing.T) { testEditor(t, site(t)+"/", 390) }

// testEditor runs the examples and an invalid scenario, and reproduces one outcome of a race.
func testEditor(t *testing.T, address string, width int) {
	p := open(t, address+"#editor", width, 900)
	p.tab(`#run`)
	p.press(kb.Enter)
	p.waitText(`#result`, "Passed")
	p.waitText(`#steps .fail`, "DisabledException: arn:aws:kms:us-east-1:")
	p.waitText(`#steps`, "the plaintext equals the original")
	p.waitText(`#steps`, "Plaintext is base64 for “hello”")
	p.waitText(`#steps`, "follow an injected fault, and were not measured on AWS")
	p.audit("responses")

	p.click(`[data-example="Interrupted move"]`)
	p.click(`#run`)
	p.waitText(`#races caption`, "7 outcomes")
	p.waitText(`#races tbody`, "accepts use, (move)")
	p.click(`details:has(.reproduce) summary`)
	p.waitText(`details[open] .diagram .fault`, "The fault begins")
	p.audit("outcomes during a fault")

	p.click(`[data-example=Race]`)
	p.click(`#run`)
	p.waitText(`#races caption`, "5 outcomes")
	p.waitText(`#races tbody`, "KMSInvalidStateException")
	p.click(`details:has(.reproduce) summary`)
	p.waitText(`details[open] .diagram`, "DeletionScheduled")
	// Each line of a wrapped label is an element of its own.
	const labels = `[...document.querySelectorAll('details[open] .diagram text')].map((e) => e.textContent).join(' ')`
	p.until("the diagram labels the replica as unusable", labels+`.includes('PendingDeletion replica: not usable')`)
	p.waitText(`#races details:last-of-type .diagram`, "Updating primary")
	p.audit("outcomes")
	p.click(`details[open] .reproduce`)
	p.click(`#run`)
	p.until("the outcome is reproduced", `document.getElementById('result').textContent.startsWith('Passed') && !document.querySelector('#races')`)

	p.until("the text is selected", `(document.getElementById('source').focus(), document.getElementById('source').select(), true)`)
	const typo = "heel"
	p.press("title t", kb.Enter, typo)
	p.click(`#run`)
	p.waitText(`#problems`, "Line 2: ")
	p.click(`#problems button`)
	p.until("the line is selected", fmt.Sprintf(`(({ value, selectionStart, selectionEnd }) => value.slice(selectionStart, selectionEnd))(document.activeElement) === %q`, typo))
	p.audit("errors")

	p.press("nodes 3", kb.Enter, "partition us-east-1/2 us-east-1/3 --one-way", kb.Enter, "in us-east-1/leader CreateKey")
	p.click(`#run`)
	p.waitText(`#result`, "with 1 warning")
	p.waitText(`#steps`, "Warning: on sim, a one-way partition")
	p.waitText(`#steps`, "us-east-1/leader was us-east-1/1")

	p.until("the cursor is at the end", `(e => (e.focus(), e.setSelectionRange(e.value.length, e.value.length), true))(document.getElementById('source'))`)
	p.press(kb.Enter, "in us-east-1 DescribeKey KeyId=alias/none")
	p.click(`#run`)
	p.waitText(`#steps`, "Hint: to print the error and go on")

	p.until("the text is selected", `(document.getElementById('source').focus(), document.getElementById('source').select(), true)`)
	p.press("title t", kb.Enter, "nodes 3", kb.Enter, "kill us-east-1/majority", kb.Enter, "ask in us-east-1 ListKeys")
	p.click(`#run`)
	p.waitText(`#steps`, "Hint: on sim, a node knows at once")

	p.click(`nav a[href="#/overview"]`)
	p.waitText(`.regions`, east)
}

// In the first outcome, the replica has its key record, and the fault keeps the key material from it.
func TestEditorDrawsOnlyMaterialThatArrived(t *testing.T) {
	p := open(t, startConsole(t)+"#editor", 1440, 900)
	p.until("the text is selected", `(e => (e?.focus(), e?.select(), !!e))(document.getElementById('source'))`)
	p.press("title t", kb.Enter, "in us-east-1 CreateKey MultiRegion=true", kb.Enter, "save $k = KeyId", kb.Enter,
		"together", kb.Enter, "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1", kb.Enter,
		"partition us-east-1 eu-west-1", kb.Enter, "end")
	p.click(`#run`)
	p.waitText(`#races caption`, "4 outcomes")
	labels := func(outcome int) string {
		return fmt.Sprintf(`[...document.querySelectorAll('#races details')[%d].querySelectorAll('.diagram text')]`+
			`.map((e) => e.textContent).join(' ')`, outcome-1)
	}
	p.until("outcome 1 has only the key record", `(s => s.includes('key record') && !s.includes('and key material'))(`+labels(1)+`)`)
	p.until("outcome 2 has the key material", labels(2)+`.includes('and key material')`)
}
