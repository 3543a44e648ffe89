package timeline

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/truncate"
)

// Layout widths of the diagram, in characters.
const (
	timeWidth    = len("15:04:05.123 ")
	minTextWidth = 20 // minimum width of a column that contains text
	laneWidth    = 3  // width of a column in the compact layout, where it contains no text
	arrowHead    = 3  // space after the text for an incoming arrow: a blank, the head and one stroke
)

// Diagram renders entries incrementally as a space-time diagram. Time runs down, each Region has a
// column, and an arrow leads from the sender of a message to the event that it caused. If the
// columns would be too narrow, a compact layout puts the text to the right of all columns.
type Diagram struct {
	w           io.Writer
	regions     []string
	columnWidth int
	compact     bool // use the compact layout, with text to the right of the last column
	width       int
	color       bool
	keyIDs      bool // prefix each event with its key ID
	day         string
	lastKey     string // of the previous heading
}

// Layout controls how a Diagram looks.
type Layout struct {
	Width         int
	Color, KeyIDs bool
}

// NewDiagram returns a Diagram that writes to w.
func NewDiagram(w io.Writer, regions []string, l Layout) *Diagram {
	d := &Diagram{w: w, regions: regions, width: max(l.Width, 40), color: l.Color, keyIDs: l.KeyIDs}
	d.columnWidth = (d.width - timeWidth) / max(len(regions), 1)
	if d.columnWidth < minTextWidth {
		d.columnWidth, d.compact = laneWidth, true
	}
	return d
}

// DrawCommand renders the heading of a command with the number of its log record, and the given events below it.
// It omits the key if the previous heading had the same one. The first call also writes the Region names.
func (d *Diagram) DrawCommand(heading *Entry, events []Entry) error {
	text := fmt.Sprintf("#%d %s%s", heading.Seq, heading.FullText(), d.cause(heading))
	if d.keyIDs && heading.Key != "" && heading.Key != d.lastKey {
		text += " (" + ShortKey(heading.Key) + ")"
	}
	d.lastKey = heading.Key
	return d.draw(heading, text, events)
}

// DrawMarks renders the beginnings and ends of faults, each as a line across all columns.
func (d *Diagram) DrawMarks(marks []Mark) error {
	const lead = "══ "
	var b strings.Builder
	for _, m := range marks {
		clock := d.startRow(&b, m.Time)
		width := d.width - timeWidth - utf8.RuneCountInString(lead)
		for _, text := range wrap(escape.Line(m.Text), width, width) {
			l := newLine(d.width)
			l.put(0, clock, dimStyle)
			l.put(timeWidth, strings.Repeat("═", d.width-timeWidth), faultStyle)
			l.put(timeWidth, lead+text+" ", faultStyle)
			l.write(&b, d.color)
			clock = ""
		}
	}
	_, err := io.WriteString(d.w, b.String())
	return err
}

func (d *Diagram) draw(e *Entry, text string, details []Entry) error {
	var b strings.Builder
	d.rows(&b, e, d.startRow(&b, e.Time), text)
	if e.OwnChoice != "" {
		d.noteRows(&b, e)
	}
	for i := range details {
		d.detailRows(&b, &details[i])
	}
	_, err := io.WriteString(d.w, b.String())
	return err
}

// startRow writes the header before the first row, and the date whenever it changes. It returns the time of day.
func (d *Diagram) startRow(b *strings.Builder, timestamp string) (clock string) {
	day, clock := "", escape.Line(timestamp)
	if at, err := time.Parse(time.RFC3339, timestamp); err == nil {
		day, clock = at.UTC().Format(time.DateOnly), at.UTC().Format("15:04:05.000")
	}
	if d.day == "" {
		d.header(b)
	}
	if day = "day " + day; day != d.day {
		d.day = day
		fmt.Fprintf(b, "%s\n", strings.TrimPrefix(day, "day "))
	}
	return clock
}

// noteRows draws e.OwnChoice below its heading. To stay on one line, it crosses the other lanes.
func (d *Diagram) noteRows(b *strings.Builder, e *Entry) {
	note := "! " + e.OwnChoice
	x, _ := d.textArea(e.Region)
	x = max(min(x, d.width-utf8.RuneCountInString(note)), timeWidth+2)
	for _, text := range wrap(note, d.width-x, d.width-x) {
		l := d.blank(len(d.regions))
		l.put(x-1, " "+text+" ", alarmStyle)
		l.write(b, d.color)
	}
}

// header writes the Region names above their columns. In the compact layout, each name gets its own
// line.
func (d *Diagram) header(b *strings.Builder) {
	if !d.compact {
		l := newLine(d.width)
		for i, name := range d.regions {
			l.put(d.lane(i), truncate.Columns(name, d.columnWidth-1), plainStyle)
		}
		l.write(b, false)
		return
	}
	for i := range d.regions {
		l := d.blank(i)
		l.put(d.lane(i), d.regions[i], plainStyle)
		l.write(b, false)
	}
}

// lane returns the x position of a Region's vertical line.
func (d *Diagram) lane(region int) int { return timeWidth + region*d.columnWidth }

// blank returns a line that is empty except for the given number of vertical lanes.
func (d *Diagram) blank(lanes int) *line {
	l := newLine(max(d.width, d.lane(len(d.regions))))
	for i := range lanes {
		l.put(d.lane(i), "│", dimStyle)
	}
	return l
}

// rows draws an event in a diagram that has a vertical line, or lane, per Region. The first line has the time,
// a marker on the event's lane and, if another Region caused the event, an arrow from that Region's lane. The
// text wraps onto further lines. It follows the marker or, in the compact layout for narrow output, all lanes:
//
//	12:00:00.000 ● text ◀─────────┤         (normal)
//	12:00:00.000 ●◀─┤  text                 (compact)
func (d *Diagram) rows(b *strings.Builder, e *Entry, clock, label string) {
	// Lanes are numbered from 0, and d.lane gives the x position of each. -1 means no cause, or a hidden Region.
	eventLane, causeLane := slices.Index(d.regions, e.Region), -1
	if e.From != nil {
		causeLane = slices.Index(d.regions, e.From.Region)
	}
	hasArrow := causeLane >= 0 && causeLane != eventLane
	markerX := d.lane(max(eventLane, 0)) // an event of a hidden Region goes on the first lane
	textX, textWidth := d.textArea(e.Region)
	if d.compact {
		label = e.Region + " " + label
	}
	firstLineWidth := textWidth
	arrowFromRight := causeLane > eventLane
	if arrowFromRight && !d.compact { // leave room for its head after the text
		firstLineWidth -= arrowHead
	}
	for n, text := range wrap(escape.Line(label), firstLineWidth, textWidth) {
		isFirst := n == 0
		l := d.blank(len(d.regions)) // a line with only the lanes
		if isFirst {
			l.put(0, clock, dimStyle)
			l.put(markerX, "●", styleOf(e))
		}
		l.put(textX, text, styleOf(e))
		if isFirst && hasArrow {
			stopX := markerX // where an arrow from the right must stop
			if !d.compact {
				stopX = textX + utf8.RuneCountInString(text)
			}
			d.arrow(l, causeLane, eventLane, stopX)
		}
		l.write(b, d.color)
	}
}

// detailRows draws an event as an item of the list below a heading. Each names its key, for grep.
func (d *Diagram) detailRows(b *strings.Builder, e *Entry) {
	const indent = 2 // a bullet and a space
	label := e.Text
	if d.keyIDs && e.Key != "" {
		label = ShortKey(e.Key) + " " + label
	}
	x, width := d.textArea(e.Region)
	for n, text := range wrap(escape.Line(label), width-indent, width-indent) {
		l := d.blank(len(d.regions))
		if n == 0 {
			l.put(x, "·", dimStyle)
		}
		l.put(x+indent, text, dimStyle)
		l.write(b, d.color)
	}
}

// textArea returns the x position and the width of the text of a Region's events.
func (d *Diagram) textArea(region string) (x, width int) {
	if d.compact {
		x = d.lane(len(d.regions)) // where one more lane would be
		return x, max(d.width-x, minTextWidth)
	}
	// The text has a space on each side, between the marker and the next lane.
	return d.lane(max(slices.Index(d.regions, region), 0)) + 2, d.columnWidth - 3
}

// arrow draws a message arrow between two lanes. A leftward arrow stops at position end so that it
// does not overwrite the event's text.
func (d *Diagram) arrow(l *line, from, to, end int) {
	a, z := d.lane(from), d.lane(to)
	step, stop := 1, z-1
	tail, head := "├", "▶"
	if from > to {
		step, stop = -1, max(z, end)+1
		tail, head = "┤", "◀"
	}
	for x := a + step; x != stop; x += step {
		stroke := "─"
		if (x-timeWidth)%d.columnWidth == 0 {
			stroke = "┼"
		}
		l.put(x, stroke, arrowStyle)
	}
	l.put(a, tail, arrowStyle)
	l.put(stop, head, arrowStyle)
}

// cause returns the text that follows an event that another Region caused: that Region, if it has no lane, and
// the replication delay.
func (d *Diagram) cause(e *Entry) string {
	if e.From == nil {
		return ""
	}
	text := ""
	if !slices.Contains(d.regions, e.From.Region) {
		text += " from " + e.From.Region
	}
	switch latency, ok := e.latency(); {
	case !ok:
	case latency < 0: // the effect has an earlier time than its cause
		text += " (clocks differ)"
	default:
		text += " +" + latency.String()
	}
	return text
}

// latency returns the replication delay of the message that caused e, by the two Regions' clocks.
// It returns false if a timestamp is missing.
func (e *Entry) latency() (time.Duration, bool) {
	sent, err := time.Parse(time.RFC3339, e.From.Time)
	if err != nil {
		return 0, false
	}
	at, err := time.Parse(time.RFC3339, e.Time)
	return at.Sub(sent), err == nil
}

// wrap word-wraps text, with separate widths for the first line and the others. It splits words
// that are longer than a line.
func wrap(text string, first, others int) []string {
	var lines []string
	line, room := "", max(first, 1)
	end := func() { lines, line, room = append(lines, line), "", max(others, 1) }
	for word := range strings.FieldsSeq(text) {
		switch n := utf8.RuneCountInString(line); {
		case line != "" && n+1+utf8.RuneCountInString(word) <= room:
			line += " " + word
			continue
		case line != "":
			end()
		}
		for runes := []rune(word); ; {
			if len(runes) <= room {
				line = string(runes)
				break
			}
			line, runes = string(runes[:room]), runes[room:]
			end()
		}
	}
	return append(lines, line)
}
