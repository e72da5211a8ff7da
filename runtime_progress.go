package rheo

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rheo-go/rheo/store"
)

// Progress tells packages rheotest and storekit whether a handler has returned [Continue], and with which text.
func (e *outcomeError) Progress() (progress string, continues bool) {
	if e.progress == nil {
		return "", false
	}
	return *e.progress, true
}

// decisionToContinue returns the decision for a handler that has returned [Continue].
func decisionToContinue(l *heldLease, progress string) decision {
	if !l.run.client.store.Capabilities().KeepsProgress { // the handler would repeat its first step forever
		return decision{outcome: store.Reject, reason: fmt.Sprintf("%v: this store cannot keep the progress of Continue", ErrUnsupported)}
	}
	return decision{outcome: store.Release, continues: true, progress: progress}
}

// A store keeps one text for each unfinished event: the reason of its last failure. That text outlasts crashes, moves with the event, and is
// erased with it. So the progress is stored at its end, and no store has to know the format:
//
//	connection refused
//	rheo progress: page 7
const progressLabel = "\nrheo progress: "

// joinProgress returns the text to store. It cuts the reason if both do not fit.
func joinProgress(reason, progress string) string {
	// An error can contain text from outside, such as the body of an HTTP reply. If that text had the label, splitProgress would
	// take what follows it for the progress. So the line break of such a label becomes a space.
	reason = strings.ReplaceAll(reason, progressLabel, " "+progressLabel[1:])
	if progress == "" {
		return reason
	}
	if room := store.MaxReasonBytes - len(progressLabel) - len(progress); len(reason) > room {
		reason = strings.ToValidUTF8(reason[:room], "")
	}
	return reason + progressLabel + progress
}

// splitProgress is the reverse of joinProgress.
func splitProgress(stored string) (reason, progress string) {
	reason, progress, _ = strings.Cut(stored, progressLabel)
	return reason, progress
}

// textToStore returns the field Reason of a settlement. A failure keeps the progress, and Continue keeps the last error.
func (l *heldLease) textToStore(d *decision) string {
	lastError, progress := splitProgress(l.storedText)
	switch {
	case d.continues:
		return joinProgress(lastError, d.progress)
	case d.outcome == store.Retry:
		return joinProgress(d.reason, progress)
	}
	return joinProgress(d.reason, "")
}

// reasonOfDeadLetter removes the progress from the text that a store has kept. If the event has never failed, only a person can have given it up.
func reasonOfDeadLetter(stored string) string {
	reason, progress := splitProgress(stored)
	if progress == "" {
		return reason
	}
	return cmp.Or(reason, reasonGivenUp)
}
