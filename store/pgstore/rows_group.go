package pgstore

import (
	"fmt"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// group is what a process caches about a consumer group. It can be dropped at any time, because the server has the
// progress and tells a fetch when the settings have changed. Calls share it without a lock, so every mutable field must
// be safe for concurrent use.
type group struct {
	*pgStore
	id       int64
	identity string
	stream   *stream
	name     string

	config  atomic.Pointer[groupConfig]
	fetches atomic.Uint64  // rotates the starting partition, so that a busy one can't starve the others
	ends    []atomic.Int64 // the last sequence seen per partition, to detect a log that has lost events
	// sizes tracks the mean event size of the last fetch, so that the next one rarely leases more bytes than it may
	// return.
	sizes storeparts.EventSizes

	// unreturned has leases that never reached a caller. The next fetch releases them, or else they expire.
	unreturned storeparts.UnreturnedLeases
}

// groupConfig is a group's settings as this process last saw them. A fetch leases nothing if the hash of the stored
// settings differs.
type groupConfig struct {
	settings.Group
	hash   int64
	where  []store.Predicate // the group's filter
	filter fetchFilter       // the same filter, translated for the SQL functions
}

// useConfig caches the group's settings. After an error it keeps the old hash, so that the next fetch loads the
// settings again.
func (g *group) useConfig(document string, hash int64) error {
	stored, err := settings.DecodeGroup(document)
	if err != nil {
		return err
	}
	where, err := stored.Filter.Predicates()
	if err != nil {
		return fmt.Errorf("%w: cannot decode the configuration of the group: %v", rheo.ErrRefused, err) //nolint:errorlint // an error has one kind
	}
	g.config.Store(&groupConfig{Group: stored, hash: hash, where: where, filter: translateFilter(where)})
	return nil
}

// noteEnd records a partition's last sequence, unless another fetch has recorded one since the caller read known. It
// reports whether the log has shrunk, which can happen after a failover.
func (g *group) noteEnd(partition int, known, end int64) (hasShrunk bool) {
	isReplaced := g.ends[partition].CompareAndSwap(known, end)
	return isReplaced && end < known
}
