package history

import (
	"cmp"
	"regexp"
	"time"
)

// A Subject says what a fault or an operator action applies to.
type Subject struct {
	A      string        `json:"a,omitempty"`      // a node or Region
	B      string        `json:"b,omitempty"`      // for a network fault, the other end of the link
	OneWay bool          `json:"oneWay,omitempty"` // the network fault applies only from A to B
	Delay  time.Duration `json:"delay,omitempty"`  // the longest that it delays a message
	Effect string        `json:"effect,omitempty"` // of a fault rule
}

// The sentences in the marks of releases before 1.5.0.
var (
	linkSentence  = regexp.MustCompile(`^begun: \w+ (\S+) (<?)-> (\S+)`)
	ruleSentence  = regexp.MustCompile(`^begun: rule \S+: ([\w-]+)`)
	placeSentence = regexp.MustCompile(`^begun: (?:a node is added: (\S+)|replication is paused in (\S+)|(\S+) is )`)
)

// parseSubject returns the subject of a mark of an earlier release, which recorded only a sentence such as
// "begun: us-east-1/2 is killed". It omits the delay.
func parseSubject(m *Mark) Subject {
	if m.ID == 0 {
		return Subject{}
	}
	if match := linkSentence.FindStringSubmatch(m.Text); match != nil {
		return Subject{A: match[1], B: match[3], OneWay: match[2] == ""}
	}
	if match := ruleSentence.FindStringSubmatch(m.Text); match != nil {
		return Subject{Effect: match[1]}
	}
	if match := placeSentence.FindStringSubmatch(m.Text); match != nil && m.Place != "" {
		return Subject{A: cmp.Or(match[1:]...)}
	}
	return Subject{}
}
