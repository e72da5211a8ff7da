package settings

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// A program without a revision may be an old version, or may not know that an operator has raised a limit. Since a
// lower limit deletes events for good, such a program only sets a first limit, raises one or removes one.

// limitSet selects some of a stream's limits.
type limitSet struct {
	MaxAge         bool `json:"max_age,omitempty"`
	MaxEvents      bool `json:"max_events,omitempty"`
	AbandonedAfter bool `json:"abandoned_after,omitempty"`
}

// withoutShorterLimits leaves out the wanted limits that would shorten a retention that somebody has chosen.
func (s Stream) withoutShorterLimits(wanted rheo.StreamConfig) rheo.StreamConfig {
	lowerable := s.inherited.lowerable()
	if !lowerable.MaxAge && shortens(s.MaxAge, wanted.MaxAge, s.removed.MaxAge) {
		wanted.MaxAge = 0
	}
	if !lowerable.MaxEvents && shortens(s.MaxEvents, wanted.MaxEvents, s.removed.MaxEvents) {
		wanted.MaxEvents = 0
	}
	if !lowerable.AbandonedAfter && shortens(s.AbandonedAfter, wanted.AbandonedAfter, s.removed.AbandonedAfter) {
		wanted.AbandonedAfter = 0
	}
	return wanted
}

func shortens[T ~int64](stored, wanted T, isRemoved bool) bool {
	return wanted > 0 && (wanted < stored || isRemoved)
}

// removedAfter returns the record after a call that asked for wanted and resulted in the configuration next.
func (s Stream) removedAfter(next, wanted *rheo.StreamConfig, caller string) limitSet {
	// An operator can also rule out a limit that the stream lacks, which is how a copy keeps a removal.
	byOperator := caller == changes.Operator
	return limitSet{
		MaxAge:         next.MaxAge == 0 && (s.removed.MaxAge || s.MaxAge > 0 || byOperator && wanted.MaxAge < 0),
		MaxEvents:      next.MaxEvents == 0 && (s.removed.MaxEvents || s.MaxEvents > 0 || byOperator && wanted.MaxEvents < 0),
		AbandonedAfter: next.AbandonedAfter == 0 && (s.removed.AbandonedAfter || s.AbandonedAfter > 0 || byOperator && wanted.AbandonedAfter < 0),
	}
}

func (r limitSet) listNames() (names []string) {
	if r.MaxAge {
		names = append(names, "MaxAge")
	}
	if r.MaxEvents {
		names = append(names, "MaxEvents")
	}
	if r.AbandonedAfter {
		names = append(names, "AbandonedAfter")
	}
	return names
}
