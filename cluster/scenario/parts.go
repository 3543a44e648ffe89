package scenario

import (
	"slices"
	"strings"
	"unicode"
)

// Part is one page of a lesson: a narration or a task, and the steps that follow it. In a scenario
// without "say" or "guess" lines, each visible action is its own Part.
type Part struct {
	Line     int       `json:"line"`
	Says     string    `json:"says"`              // narration or question shown to the viewer
	Next     string    `json:"next"`              // label of the button that advances to this part
	Answers  []string  `json:"answers,omitempty"` // multiple-choice options
	Right    int       `json:"right,omitempty"`   // 1-based index of the correct answer
	Because  string    `json:"because,omitempty"` // explanation of the correct answer
	Yours    bool      `json:"yours,omitempty"`   // whether this part is a task for the viewer
	Look     []string  `json:"look,omitempty"`    // Regions to highlight, or a Region and a key name
	Commands []Command `json:"commands,omitempty"`
}

// Command is the shell command equivalent to a scenario step.
type Command struct {
	Line  int    `json:"line"`
	Typed string `json:"typed"`
}

// Parts groups the scenario's steps into lesson pages. It omits steps without a visible effect, such
// as checks, and the setup steps before the first narration.
func (s *Scenario) Parts() []Part {
	all := flatten(s.steps)
	narrated := slices.ContainsFunc(all, func(st step) bool {
		_, ok := st.action.(*narration)
		return ok
	})
	// A narration or a task starts a page, and the steps after it join that page. In a scenario
	// without narration, each step has its own page.
	var parts []Part
	for _, st := range all {
		label := actionLabel(st.action)
		t, isNarration := st.action.(*narration)
		task, isTask := st.action.(*taskAction)
		switch {
		case isNarration:
			parts = append(parts, Part{
				Line:    st.line,
				Says:    t.text,
				Answers: t.answers,
				Right:   t.correct,
				Because: t.because,
				Look:    stripSigils(t.focus),
			})
			continue
		case label == "": // no visible effect
			continue
		case narrated && len(parts) == 0: // setup
			continue
		case isTask:
			parts = append(parts, Part{
				Line:  st.line,
				Says:  "Your turn: " + lowerFirst(task.text) + ".",
				Next:  label,
				Yours: true,
				Look:  focusOf(task.steps[0].action),
			})
			for _, inner := range task.steps {
				parts[len(parts)-1].add(inner)
			}
			continue
		case !narrated:
			parts = append(parts, Part{Line: st.line, Says: strings.ToUpper(label[:1]) + label[1:] + "."})
		}
		// A page's first action labels the button that leads to it (Next). Its last action with a
		// focus selects what the console highlights (Look), unless the narration does.
		page := &parts[len(parts)-1]
		if page.Next == "" {
			page.Next = label
		}
		if focus := focusOf(st.action); focus != nil && !hasExplicitFocus(all, page.Line) {
			page.Look = focus
		}
		page.add(st)
	}
	for i := range parts { // a part without an action, such as a question, reuses the next part's button label
		if parts[i].Next == "" && i+1 < len(parts) {
			parts[i].Next = parts[i+1].Next
		}
	}
	return parts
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

// focusOf returns the Regions, or the Region and key name, that the console should highlight for an
// action.
func focusOf(a action) []string {
	region := func(place string) string { r, _, _ := strings.Cut(place, "/"); return r }
	switch a := a.(type) {
	case *requestAction:
		key, _ := a.input["KeyId"].(string)
		for _, field := range []string{"ReplicaRegion", "PrimaryRegion"} {
			if to, ok := a.input[field].(string); ok {
				return stripSigils([]string{to, key})
			}
		}
		if a.operation == "EnableKey" || a.operation == "DisableKey" {
			return stripSigils([]string{region(a.place), key})
		}
		return []string{region(a.place)}
	case *retryAction:
		return []string{region(a.place)}
	case *importAction:
		return []string{region(a.place)}
	case *faultAction:
		return []string{region(a.fault.From), region(a.fault.To)}
	case *isolateAction:
		return []string{region(a.target)}
	case *healAction:
		if a.a != "" {
			return []string{region(a.a), region(a.b)}
		}
	case *processAction:
		return []string{region(a.target)}
	case *promoteAction:
		return stripSigils([]string{a.region, a.key})
	}
	return nil
}

// stripSigils removes the leading "$" from variable names.
func stripSigils(places []string) []string {
	var names []string
	for _, p := range places {
		names = append(names, strings.TrimPrefix(p, "$"))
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
