package heartbeat

import (
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo/store"
)

// A handler is a plain function, so a process finds out what it cannot handle only by getting such an event. It then
// adds the event's type to its heartbeat, which tells its peers not to leave that kind of event to it.

// Refusal describes an event that a process does not understand.
type Refusal struct {
	Type string
	// IsTypeKnown is true if the process handles other events of the type, but cannot decode this one, or has a filter
	// that excludes it by another field.
	IsTypeKnown bool
}

// Refusals summarizes the refusals of one process in a group. The two sets are separate because a single bad payload
// must not make peers believe that the process cannot handle the type at all.
type Refusals struct {
	AllOf  typeSet `json:"all,omitempty"`
	SomeOf typeSet `json:"some,omitempty"`
}

// Add records a refusal.
func (r *Refusals) Add(refusal Refusal) {
	if refusal.IsTypeKnown {
		r.SomeOf = r.SomeOf.with(refusal.Type)
	} else {
		r.AllOf = r.AllOf.with(refusal.Type)
	}
}

// MayHandle reports whether the process fetches from the partition, and might understand an event that the caller has
// refused.
func (w *Work) MayHandle(refusal Refusal, partition int) bool {
	if w.Partitions != "" && !slices.Contains(strings.Fields(w.Partitions), strconv.Itoa(partition)) {
		return false
	}
	hasRefusedAlike := refusal.IsTypeKnown && w.Refusals.SomeOf.has(refusal.Type)
	return !hasRefusedAlike && !w.Refusals.AllOf.has(refusal.Type)
}

// typeSet is the concatenation of the types' digests. A full set counts as having every type, so that events still
// become dead letters in a stream with countless types.
type typeSet string

const maxRefusedTypes = 100

func digestOfType(eventType string) typeSet {
	return typeSet(digestOf(store.GroupName{Group: eventType}))
}

func (s typeSet) has(eventType string) bool {
	digest := digestOfType(eventType)
	for rest := s; len(rest) >= digestSize; rest = rest[digestSize:] {
		if rest[:digestSize] == digest {
			return true
		}
	}
	return len(s) >= maxRefusedTypes*digestSize
}

func (s typeSet) with(eventType string) typeSet {
	if s.has(eventType) {
		return s
	}
	return s + digestOfType(eventType)
}
