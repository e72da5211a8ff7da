package storequery

import "github.com/rheo-go/rheo"

// EventBytes is duplicated by sizeOf in package rheo, and by the stores that limit a fetch in SQL or Lua; see
// docs/design/rules.md.

// EventBytes returns an event's size as counted towards [store.FetchRequest].MaxBytes and [store.MaxPageBytes].
func EventBytes(e *rheo.Event) int {
	n := len(e.Payload) + len(e.Key)
	if len(e.Metadata) == 0 { // a fast path for the usual case
		return n
	}
	for name, value := range e.Metadata {
		n += len(name) + len(value)
	}
	return n
}
