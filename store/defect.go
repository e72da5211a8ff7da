package store

// A database can lose parts of Rheo's schema without any call failing, for example when a restore leaves out a trigger
// or someone drops an index. A store reports each such difference as a Defect, which `rheo doctor` prints.

// Defect is a difference between the schema that a store created and the one that it finds, such as a trigger lost
// in a restore.
type Defect struct {
	Severity Severity
	// Text says what was found and why it matters, and Remedy says what to do. Both are complete sentences.
	Text   string
	Remedy string
	// Command is a line to copy and run, displayed after the remedy. It may be empty.
	Command string
}

// Severity says how serious a [Defect] is.
type Severity string

// The severities.
const (
	SeverityNote    Severity = "note"    // informational; the store works
	SeverityWarning Severity = "warning" // needs attention
	SeverityProblem Severity = "problem" // the store cannot uphold its guarantees
)

// String returns the text, remedy and command on one line.
func (d Defect) String() string {
	if d.Command == "" {
		return d.Text + " " + d.Remedy
	}
	return d.Text + " " + d.Remedy + " " + d.Command
}
