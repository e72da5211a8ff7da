package settings

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// A document records its last change, such as "MaxAttempts from 25 to 3, by billing-7 at 09:00". The record is not only
// for display: listFilters relies on its time, and on the setting name "Filter".

func (g Group) hasLastChanged(name string) bool {
	last := g.LastChange
	return last != nil && slices.ContainsFunc(last.Settings, func(s rheo.SettingChange) bool { return s.Name == name })
}

// describeChange returns the record of a change. It returns nil if trace is nil, because such a call did not come from
// a client and has no author.
func describeChange[C any](trace *changes.Trace[C], before, after C) *rheo.ConfigChange {
	if trace == nil {
		return nil
	}
	change := &rheo.ConfigChange{Time: trace.Author.Time.UTC().Truncate(time.Microsecond), Process: trace.Author.Process}
	for _, s := range changes.List(before, after) {
		change.Settings = append(change.Settings, rheo.SettingChange{Name: s.Name, Old: shorten(s.Old), New: shorten(s.New)})
	}
	return change
}

// shorten truncates a long value, such as a filter with many keys, because some stores read the whole document on every
// fetch.
func shorten(value string) string {
	const most = 200
	if letters := []rune(value); len(letters) > most {
		return string(letters[:most]) + "..."
	}
	return value
}

func cloneChange(change *rheo.ConfigChange) *rheo.ConfigChange {
	if change == nil || len(change.Settings) == 0 {
		return nil
	}
	clone := *change
	clone.Settings = slices.Clone(change.Settings)
	return &clone
}
