package delivery

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file decodes and caches a group's configuration, which the store sends as JSON when a Query asks for it.
//
// An operator can change the configuration at any time, so the cached copy may be stale. A call that depends on it must
// either reread it (Query.WithConfig) or have the store check it during the write (Write.Config).

// A config is a decoded group configuration. It is immutable, so calls can share it without a lock.
type config struct {
	encoded  string // the stored JSON; empty until the first read
	pause    storekit.Pause
	lock     settings.Lock
	ordering rheo.Ordering
	settings storeparts.Group
	where    []store.Predicate // the filter
	limits   store.Limits
}

// hasLimits reports whether consumers will ask their fetches to serve the keys in turn.
func (c *config) hasLimits(now time.Time) bool {
	l := &c.limits
	return l.Rate.Events > 0 || l.RatePerKey.Events > 0 || l.MaxConcurrent > 0 || l.HasPausedKeys || l.WaitsUntil > now.UnixMicro()
}

// configCache holds the configuration that this process read most recently.
type configCache struct {
	config atomic.Pointer[config] // never nil after NewGroup
}

// EncodeConfig returns the configuration of a group for a [Snapshot]. [settings.DecodeGroup] reads this format.
func EncodeConfig(c rheo.GroupConfig, pause storekit.Pause) string {
	encoded, err := json.Marshal(storekit.StoredGroup{GroupConfig: c, Pause: pause})
	if err != nil {
		panic(err) // can't happen, because Rheo has validated the values
	}
	return string(encoded)
}

// useConfig decodes and caches a snapshot's configuration. If encoded is empty or unchanged, it returns the cached
// configuration.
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
		encoded: encoded, pause: stored.Pause, lock: stored.Lock, ordering: stored.Ordering, where: where, limits: stored.Limits(),
		settings: storeparts.NewGroup(m.options.Name, m.options.Partitions, stored.GroupConfig),
	}
	m.config.Store(c)
	return c, nil
}

// writesDependOnConfig reports whether even an acknowledgement has to read the configuration, which is the case with
// OrderingPartition. A write may then also store how long the partition is blocked (Ledger.Held), so that fetches skip
// it. If an operator had changed the ordering in the meantime, that time would needlessly delay events.
func (m *memory) writesDependOnConfig() bool { return m.config.Load().settings.Ordered }
