package timeline

import (
	"io"
	"slices"
)

// maxBuffered limits the commands that a Printer keeps while it waits to learn which Regions need a column.
const maxBuffered = 10000

// Printer prints commands as a [Diagram], with the faults between them. Only the Regions that have commands get a
// column. Call Close after the last command.
type Printer struct {
	Out     io.Writer
	Regions []string // in the order of their columns; a Region that is not listed follows them
	Width   int
	Color   bool
	KeyIDs  bool
	// Follow prints each command at once, and so gives a column to each of Regions.
	Follow bool

	faults   []Fault // not yet passed to marks
	marks    FaultMarks
	buffered []command
	columns  []string
	diagram  *Diagram // nil while commands are buffered
}

type command struct {
	heading Entry
	events  []Entry
}

// SetFaults gives the printer the faults that are known so far.
func (p *Printer) SetFaults(faults []Fault) { p.faults = faults }

// Add takes the heading of the next command, and the events to list below it.
func (p *Printer) Add(heading *Entry, events []Entry) error {
	p.buffered = append(p.buffered, command{*heading, events})
	if !slices.Contains(p.columns, heading.Region) {
		p.addColumn(heading.Region)
	}
	knowsColumns := p.diagram != nil || len(p.columns) == len(p.Regions)
	if !knowsColumns && len(p.buffered) < maxBuffered {
		return nil
	}
	return p.flush()
}

// addColumn makes room for a Region. If commands have been printed, it starts another diagram.
func (p *Printer) addColumn(region string) {
	if !slices.Contains(p.Regions, region) {
		p.Regions = append(slices.Clip(p.Regions), region)
	}
	isEmpty := func(r string) bool { return r != region && !slices.Contains(p.columns, r) && !p.Follow }
	p.columns = slices.DeleteFunc(slices.Clone(p.Regions), isEmpty)
	if p.diagram != nil {
		p.startDiagram()
	}
}

func (p *Printer) startDiagram() {
	p.diagram = NewDiagram(p.Out, p.columns, Layout{Width: p.Width, Color: p.Color, KeyIDs: p.KeyIDs})
}

func (p *Printer) flush() error {
	if p.diagram == nil {
		p.startDiagram()
	}
	p.marks.Add(slices.DeleteFunc(slices.Clone(p.faults), func(f Fault) bool { return !f.Affects(p.Regions) }))
	p.faults = nil

	commands := p.buffered
	p.buffered = nil
	for _, c := range commands {
		if err := p.diagram.DrawMarks(p.marks.Before(&c.heading)); err != nil {
			return err
		}
		if err := p.diagram.DrawCommand(&c.heading, c.events); err != nil {
			return err
		}
	}
	return nil
}

// Close prints the commands that are still buffered, and the ends of the faults that were active at the last one.
func (p *Printer) Close() error {
	if err := p.flush(); err != nil {
		return err
	}
	return p.diagram.DrawMarks(p.marks.Ends())
}
