package settings

import (
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// A limit is inherited if nobody has chosen it for this stream: a job queue has the default of package jobs, and each of its
// priorities has the queue's. Only a call with the role [changes.Parent] keeps such a limit inherited, and it changes no
// others. Any other call that sets the limit makes it the stream's own.

// inheritance records the limits that a stream inherits.
type inheritance struct {
	limitSet
	// NeedsRevision is true for a priority from an earlier release or a copy, which may have been ignoring a program that asks
	// for less. It must go on doing so, or the upgrade or the move would shorten the retention.
	NeedsRevision bool `json:"needs_revision,omitempty"`
}

func newInheritance(given *changes.Inheritance) *inheritance {
	return &inheritance{NeedsRevision: given.NeedsRevision, limitSet: limitSet{
		MaxAge:         slices.Contains(given.Limits, "MaxAge"),
		MaxEvents:      slices.Contains(given.Limits, "MaxEvents"),
		AbandonedAfter: slices.Contains(given.Limits, "AbandonedAfter"),
	}}
}

// limits returns none if the receiver is nil.
func (i *inheritance) limits() limitSet {
	if i == nil {
		return limitSet{}
	}
	return i.limitSet
}

// lowerable returns the limits that even a program without a revision may lower.
func (i *inheritance) lowerable() limitSet {
	if i == nil || i.NeedsRevision {
		return limitSet{}
	}
	return i.limitSet
}

// findInherited returns the limits that are inherited before a call. A priority from an earlier release has no record of them.
// It inherits those that nobody has changed and that its queue also has, and the default age if the queue's is longer, so
// that an upgrade shortens nothing.
func (s Stream) findInherited(wanted *rheo.StreamConfig, caller string) *inheritance {
	if s.inherited != nil || !s.isPriority() {
		return s.inherited
	}
	if caller != changes.Parent || s.LastChange != nil {
		return new(inheritance)
	}
	isLonger := wanted.MaxAge < 0 || wanted.MaxAge > s.MaxAge
	return &inheritance{NeedsRevision: true, limitSet: limitSet{
		MaxAge:         s.MaxAge == max(wanted.MaxAge, 0) || s.MaxAge == changes.DefaultQueueMaxAge && isLonger,
		MaxEvents:      s.MaxEvents == max(wanted.MaxEvents, 0),
		AbandonedAfter: s.AbandonedAfter == max(wanted.AbandonedAfter, 0),
	}}
}

func (s Stream) isPriority() bool {
	for _, table := range s.jobTables {
		if table.ClassOf != "" {
			return true
		}
	}
	return false
}

// onlyInherited leaves out the wanted limits that are the stream's own.
func (s Stream) onlyInherited(wanted rheo.StreamConfig) rheo.StreamConfig {
	inherited := s.inherited.limits()
	if !inherited.MaxAge {
		wanted.MaxAge = 0
	}
	if !inherited.MaxEvents {
		wanted.MaxEvents = 0
	}
	if !inherited.AbandonedAfter {
		wanted.AbandonedAfter = 0
	}
	return wanted
}

// inheritedAfter returns the record after a call that asked for wanted.
func (s Stream) inheritedAfter(wanted *rheo.StreamConfig, caller string) *inheritance {
	isIgnored := wanted.Revision > 0 && wanted.Revision <= s.Revision
	if s.inherited == nil || caller == changes.Parent || isIgnored {
		return s.inherited
	}
	return &inheritance{NeedsRevision: s.inherited.NeedsRevision, limitSet: limitSet{
		MaxAge:         s.inherited.MaxAge && wanted.MaxAge == 0,
		MaxEvents:      s.inherited.MaxEvents && wanted.MaxEvents == 0,
		AbandonedAfter: s.inherited.AbandonedAfter && wanted.AbandonedAfter == 0,
	}}
}

// listUnset returns the limits that nobody has set or removed.
func (s Stream) listUnset() limitSet {
	return limitSet{
		MaxAge:         s.MaxAge == 0 && !s.removed.MaxAge,
		MaxEvents:      s.MaxEvents == 0 && !s.removed.MaxEvents,
		AbandonedAfter: s.AbandonedAfter == 0 && !s.removed.AbandonedAfter,
	}
}
