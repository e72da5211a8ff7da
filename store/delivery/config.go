package delivery

import (
	"encoding/json"
	"fmt"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file decodes the configuration of a group: its ordering, filter, limits and pause. The store sends it as JSON in the Snapshot (the result of
// a read) if the Query asks for it. It is decoded again only if the text changes.
//
// An operator can change the configuration at any time, so the remembered one may be stale. A call that relies on it must either read it
// (Query.WithConfig), or let the store check it with the write (Write.Config). TestSettleFollowsMaxAttempts tries that.

// config is a decoded configuration. A new configuration gets a new value, so calls share it without a lock.
type config struct {
	encoded  string // as the store has it; empty until the first one was read
	pause    storekit.Pause
	ordering rheo.Ordering
	settings storekit.Group
	where    []store.Predicate // the filter
	limits   store.Limits
}

// configCache has the configuration of a group as this process has read it last.
type configCache struct {
	config atomic.Pointer[config] // never nil after NewGroup
}

// EncodeConfig returns the configuration of a group for a [Snapshot]. [settings.DecodeGroup] reads this format.
func EncodeConfig(c rheo.GroupConfig, pause storekit.Pause) string {
	encoded, err := json.Marshal(storekit.StoredGroup{GroupConfig: c, Pause: pause})
	if err != nil {
		panic(err) // Rheo has checked the values
	}
	return string(encoded)
}

// useConfig returns the configuration that a snapshot has, and remembers it. If the snapshot has none, it returns the last one.
func (m *memory) useConfig(encoded string) (*config, error) {
	if known := m.config.Load(); encoded == "" || encoded == known.encoded {
		return known, nil
	}
	stored, err := settings.DecodeGroup(encoded)
	if err != nil {
		return nil, err
	}
	where, err := stored.Filter.Predicates()
	if err != nil {
		return nil, fmt.Errorf("%w: cannot decode the configuration of the group: %v", rheo.ErrRefused, err) //nolint:errorlint // an error has one kind
	}
	c := &config{
		encoded: encoded, pause: stored.Pause, ordering: stored.Ordering, where: where, limits: stored.Limits(),
		settings: storekit.NewGroup(m.options.Name, m.options.Partitions, stored.GroupConfig),
	}
	m.config.Store(c)
	return c, nil
}

// writesDependOnConfig reports whether even an acknowledgement must read the configuration. That is so with OrderingPartition (settings.Ordered).
// A write may then also store until when a lease or a retry blocks the partition (Ledger.Held), so that fetches skip it. If an operator has
// changed the ordering meanwhile, that time would delay events that need not wait any more.
func (m *memory) writesDependOnConfig() bool { return m.config.Load().settings.Ordered }
