package timeline

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
)

// style is an ANSI SGR parameter string, as in ESC [ style m.
type style string

const (
	plainStyle style = ""
	dimStyle   style = "2"
	arrowStyle style = "36" // cyan: events caused by another Region
	writeStyle style = "33" // yellow: key record writes by the primary
	localStyle style = "32" // green: events local to one Region
	faultStyle style = "35" // magenta: the beginning or end of a fault
	alarmStyle style = "1;31"
	resetStyle       = "\x1b[0m"
)

// styleOf returns the terminal style for an event.
func styleOf(e *Entry) style {
	data := logevent.Decode(&e.Event)
	switch data.Type {
	case logevent.AlarmRaised, logevent.MemberFenced, logevent.PrimaryForced, logevent.Orphaned, logevent.Returned,
		logevent.FamilySuspended, logevent.HandoffAborted, logevent.HandoffRefused:
		return alarmStyle
	case logevent.StatusAdvanced:
		return dimStyle
	}
	switch {
	case e.From != nil:
		return arrowStyle
	case data.Record != nil:
		return writeStyle
	}
	return localStyle
}

// line is one line of the diagram, with a style for each character.
type line struct {
	chars  []rune
	styles []style
}

func newLine(width int) *line {
	return &line{chars: slices.Repeat([]rune{' '}, width), styles: make([]style, width)}
}

// put writes text starting at position x, extending the line if necessary.
func (l *line) put(x int, text string, s style) {
	for _, r := range text {
		for x >= len(l.chars) {
			l.chars, l.styles = append(l.chars, ' '), append(l.styles, plainStyle)
		}
		l.chars[x], l.styles[x] = r, s
		x++
	}
}

// write appends the line and a newline to b, without trailing spaces. It emits ANSI escapes if
// colour is set.
func (l *line) write(b *strings.Builder, color bool) {
	n := len(l.chars)
	for n > 0 && l.chars[n-1] == ' ' {
		n--
	}
	current := plainStyle
	for x := range n {
		if i := l.styles[x]; color && i != current && l.chars[x] != ' ' {
			if current != plainStyle {
				b.WriteString(resetStyle)
			}
			if current = i; current != plainStyle {
				b.WriteString("\x1b[" + string(current) + "m")
			}
		}
		b.WriteRune(l.chars[x])
	}
	if current != plainStyle {
		b.WriteString(resetStyle)
	}
	b.WriteByte('\n')
}
