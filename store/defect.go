package store

// A database can lose parts of Rheo's schema without any call failing: a restore leaves out a trigger, or somebody
// drops an index. A store that finds such a difference describes it as a Defect, which `rheo doctor` prints.

// Defect is a difference between the schema that a store has created and the one that it finds. For example, a restore has lost a trigger.
type Defect struct {
	Severity Severity
	// Text says what was found, and why it matters. Remedy says what to do. Both are whole sentences.
	Text   string
	Remedy string
	// Command follows the remedy. It is a line to copy, or empty.
	Command string
}

// Severity says how serious a [Defect] is.
type Severity string

// The severities.
const (
	SeverityNote    Severity = "note"    // the store works, but there is something to know
	SeverityWarning Severity = "warning" // somebody should look at it
	SeverityProblem Severity = "problem" // the store cannot keep its promises
)

// String returns the text, the remedy and the command in one line.
func (d Defect) String() string {
	if d.Command == "" {
		return d.Text + " " + d.Remedy
	}
	return d.Text + " " + d.Remedy + " " + d.Command
}
