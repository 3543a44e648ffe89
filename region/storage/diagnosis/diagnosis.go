// Package diagnosis carries the facts of what `meridian verify` finds, from the check that knows them to the summary
// of a chaos run. Code reads the fields, so the wording of a message can change freely.
package diagnosis

// A Problem is one inconsistency in a node's files. Every field but Text is optional.
type Problem struct {
	Text   string
	Advice string // the next step, which is useless once the cluster is deleted

	Record          uint64    // sequence number of the event log record concerned
	Row             string    // key of the state's row concerned
	Keys            []string  // IDs of the KMS keys concerned
	MissingMaterial *[32]byte // ID of key material that the state refers to, but lacks
	Disputants      []string  // the nodes that disagree with this one, if no majority shows which side is right
}

// String returns the text, followed by the advice.
func (p Problem) String() string {
	if p.Advice == "" {
		return p.Text
	}
	return p.Text + ". " + p.Advice
}

// A Subject is what a checker's violation concerns. Each list begins with its most relevant item.
type Subject struct {
	Keys   []string
	Region string
	Nodes  []string // those that may be at fault
}
