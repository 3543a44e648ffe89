package explore

import (
	"encoding/xml"
	"io"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/escape"
)

type junitSuite struct {
	XMLName   xml.Name    `xml:"testsuite"`
	Name      string      `xml:"name,attr"`
	Timestamp string      `xml:"timestamp,attr"`
	Tests     int         `xml:"tests,attr"`
	Failures  int         `xml:"failures,attr"`
	Errors    int         `xml:"errors,attr"`
	Skipped   int         `xml:"skipped,attr"`
	Cases     []junitCase `xml:"testcase"`
}

type junitCase struct {
	Class   string        `xml:"classname,attr"`
	Name    string        `xml:"name,attr"`
	Seconds float64       `xml:"time,attr"`
	Failure *junitMessage `xml:"failure"`
	Error   *junitMessage `xml:"error"`
	Skipped *junitMessage `xml:"skipped"`
	Output  string        `xml:"system-out,omitempty"`
}

type junitMessage struct {
	Type    Verdict `xml:"type,attr,omitempty"`
	Message string  `xml:"message,attr"`
	Text    string  `xml:",chardata"`
}

// WriteJUnit writes the report as JUnit XML, with one test case per fault. An incomplete search has
// an additional test case with an error.
func (r *Report) WriteJUnit(w io.Writer) error {
	suite := junitSuite{Name: "meridian explore -- " + escape.Line(r.Command), Timestamp: r.Date.Format(time.RFC3339)}
	for _, run := range r.Runs {
		c := junitCase{Class: "explore." + string(run.Kind), Name: run.Fault.String(), Seconds: run.Exit.Seconds}
		switch f := group(nil, run)[0]; {
		case run.Accepted:
			c.Skipped = &junitMessage{Message: "accepted finding: " + string(run.Verdict)}
			suite.Skipped++
		case run.Verdict == NotReached:
			c.Skipped = &junitMessage{Message: run.Detail}
			suite.Skipped++
		case run.Verdict.isFinding():
			c.Failure = &junitMessage{run.Verdict, f.Title, f.text()}
			suite.Failures++
		case run.Verdict == Note:
			c.Output = f.text()
		case run.Verdict == GaveUp:
			c.Output = "gave-up: " + escape.Line(run.Detail)
		}
		suite.Cases = append(suite.Cases, c)
	}
	for _, note := range r.stateNotes {
		suite.Cases = append(suite.Cases, junitCase{Class: "explore.note", Name: note.Title, Output: note.text()})
	}
	if r.Problem != "" {
		problem := &junitMessage{Message: escape.Line(r.Problem), Text: escape.Text(r.Output)}
		suite.Cases = append(suite.Cases, junitCase{Class: "explore", Name: "search", Error: problem})
		suite.Errors++
	}
	suite.Tests = len(suite.Cases)
	text, err := xml.MarshalIndent(struct {
		XMLName xml.Name `xml:"testsuites"`
		Suite   junitSuite
	}{Suite: suite}, "", "  ")
	if err == nil {
		_, err = io.WriteString(w, xml.Header+string(text)+"\n")
	}
	return err
}
