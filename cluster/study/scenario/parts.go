package scenario

import (
	"slices"
	"strings"
	"unicode"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
)

// Part is one page of a lesson: a narration or a task, and the steps that follow it. In a scenario
// without "say" or "guess" lines, each visible action is its own Part.
type Part struct {
	Line        int       `json:"line"`
	Text        string    `json:"says"` // narration or question shown to the viewer
	ButtonLabel string    `json:"next"` // of the button that advances to this part
	Choices     []string  `json:"answers,omitempty"`
	Correct     int       `json:"right,omitempty"` // 1-based index into Choices
	Explanation string    `json:"because,omitempty"`
	IsTask      bool      `json:"yours,omitempty"` // for the viewer
	Focus       []string  `json:"look,omitempty"`  // Regions to highlight, or a Region and a key name
	Commands    []Command `json:"commands,omitempty"`
}

// Command is the shell command equivalent to a scenario step.
type Command struct {
	Line  int    `json:"line"`
	Shell string `json:"typed"`
}

// Parts groups the scenario's steps into the pages of a lesson in the web console. A narration is a step
// that shows text or a question, and a task is a block of steps for the viewer to perform. Parts omits
// steps without a visible effect, such as checks, and the setup steps before the first narration.
func (s *Scenario) Parts() []Part {
	all := flatten(s.steps)
	// A narration or a task starts a page, and the steps after it join that page. In a scenario
	// without narration, each step has its own page.
	var parts []Part
	for _, st := range all {
		label := actionLabel(st.action)
		prose, isNarration := st.action.(*narration)
		task, isTask := st.action.(*taskAction)
		switch {
		case isNarration:
			parts = append(parts, narrationPage(st.line, prose))
		case label == "": // omitted: no visible effect
		case s.Narrated && len(parts) == 0: // omitted: setup
		case isTask:
			parts = append(parts, taskPage(st.line, task, label))
		default:
			if !s.Narrated {
				sentence := strings.ToUpper(label[:1]) + label[1:] + "."
				parts = append(parts, Part{Line: st.line, Text: sentence})
			}
			page := &parts[len(parts)-1]
			page.addAction(st, label, all)
		}
	}
	// Next labels the button that leads to a page, with the page's first action. A page without an action, such
	// as a question, borrows the label of the following page, whose action it asks about.
	for i := range parts {
		if parts[i].ButtonLabel == "" && i+1 < len(parts) {
			parts[i].ButtonLabel = parts[i+1].ButtonLabel
		}
	}
	return parts
}

// narrationPage returns the lesson page that starts with the text or question at the given line.
func narrationPage(line int, prose *narration) Part {
	return Part{
		Line:        line,
		Text:        prose.text,
		Choices:     prose.choices,
		Correct:     prose.correct,
		Explanation: prose.explanation,
		Focus:       trimDollars(prose.focus),
	}
}

// taskPage returns the lesson page that asks the viewer to perform the task's steps. label is the text of the
// button that leads to it.
func taskPage(line int, task *taskAction, label string) Part {
	page := Part{
		Line:        line,
		Text:        "Your turn: " + lowerFirst(task.text) + ".",
		ButtonLabel: label,
		IsTask:      true,
		Focus:       focusOf(task.steps[0].action),
	}
	for _, st := range task.steps {
		page.add(st)
	}
	return page
}

// addAction adds a visible step, which label describes, to the page. The page's first action labels the button
// that leads to it. Its last action that concerns a Region selects what the console highlights, unless the
// page's narration, which is among allSteps, does.
func (p *Part) addAction(st step, label string, allSteps []step) {
	if p.ButtonLabel == "" {
		p.ButtonLabel = label
	}
	if focus := focusOf(st.action); focus != nil && !hasExplicitFocus(allSteps, p.Line) {
		p.Focus = focus
	}
	p.add(st)
}

func (p *Part) add(st step) {
	if label := actionLabel(st.action); label != "" {
		if command := shellCommand(st); command != "" {
			p.Commands = append(p.Commands, Command{st.line, command})
		}
	}
}

// hasExplicitFocus reports whether the narration at the given line has a "look" clause, which
// selects what the console highlights.
func hasExplicitFocus(all []step, line int) bool {
	return slices.ContainsFunc(all, func(st step) bool {
		t, ok := st.action.(*narration)
		return ok && st.line == line && len(t.focus) > 0
	})
}

// focusOf returns what the web console highlights while a lesson runs an action: one Region, the two
// Regions of a link, or a Region and a key. A key is named by the scenario variable that holds its ID,
// without the "$". The result is nil if there is nothing to highlight.
func focusOf(a action) []string {
	regionOf := func(place string) string { // a place is a Region, or a node such as "us-east-1/2"
		region, _, _ := strings.Cut(faultspec.Members(place)[0], "/") // of a list, the first stands for all
		return region
	}
	switch a := a.(type) {
	case *requestAction:
		key, _ := a.input["KeyId"].(string)
		// ReplicateKey and UpdatePrimaryRegion show their effect in the Region that they name.
		for _, field := range []string{"ReplicaRegion", "PrimaryRegion"} {
			if targetRegion, ok := a.input[field].(string); ok {
				return trimDollars([]string{targetRegion, key})
			}
		}
		if a.operation == "EnableKey" || a.operation == "DisableKey" { // the key's state changes in this Region only
			return trimDollars([]string{regionOf(a.place), key})
		}
		return []string{regionOf(a.place)}
	case *retryAction:
		return []string{regionOf(a.place)}
	case *importAction:
		return []string{regionOf(a.place)}
	case *faultAction:
		return []string{regionOf(a.fault.From), regionOf(a.fault.To)}
	case *isolateAction:
		return []string{regionOf(a.target)}
	case *healAction:
		if a.from != "" { // otherwise it heals all links
			return []string{regionOf(a.from), regionOf(a.to)}
		}
	case *processAction:
		return []string{regionOf(a.targets[0])}
	case *promoteAction:
		return trimDollars([]string{a.region, a.key})
	}
	return nil
}

// trimDollars removes the leading "$" from variable names.
func trimDollars(words []string) []string {
	var names []string
	for _, word := range words {
		names = append(names, strings.TrimPrefix(word, "$"))
	}
	return names
}

// lowerFirst lowercases the first letter of s, unless s starts with an acronym such as "AWS".
func lowerFirst(s string) string {
	r := []rune(s)
	if len(r) == 0 || (len(r) > 1 && !unicode.IsLower(r[1])) {
		return s
	}
	r[0] = unicode.ToLower(r[0])
	return string(r)
}
