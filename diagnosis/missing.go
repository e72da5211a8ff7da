package diagnosis

import (
	"slices"
	"strings"
)

// When the store is slow, a Reader may run out of time. This file decides whether the partial state still supports a
// verdict. If not, the group gets a warning, so that no tool mistakes it for healthy.

// These names appear in Report.Missing.
const (
	partTimeline    = "timeline"
	partSchedule    = "scheduled events"
	partLimits      = "limits"
	partEvents      = "unfinished events"
	partDeadLetters = "dead letters"
)

func (d *diagnosis) lacks(part string) bool { return slices.Contains(d.missing, part) }

func (d *diagnosis) isVerdictUnknown(suggested Severity) bool {
	switch {
	case d.lacks(partTimeline): // without a timeline, a Drain job between runs looks like a dead service
		return true
	case suggested == Critical:
		return false
	case d.lacks(partDeadLetters) && d.mayRejectAll():
		return true
	}
	return suggested == "" && (d.lacks(partSchedule) || d.lacks(partLimits) || d.lacks(partEvents))
}

func (d *diagnosis) checkMissing(isVerdictUnknown bool) {
	if len(d.missing) == 0 {
		return
	}
	f := Finding{
		Cause: Incomplete, Severity: Info, Summary: "was only partly checked",
		Detail: "Its counts are complete, but the store did not return these details in time: " + strings.Join(d.missing, ", ") + ".",
	}
	if isVerdictUnknown {
		f.Severity = Warning
		f.Summary = "could not be checked"
	}
	d.add(f)
}
