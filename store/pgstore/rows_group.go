package pgstore

import (
	"fmt"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file has what a process remembers of a consumer group in rows. It can be dropped at any time: the server has the
// progress, and tells a fetch if the settings have changed. Calls share it without a lock, so each field that changes
// must be safe for concurrent use.

// rowsGroup is a group that keeps its progress in rows.
type rowsGroup struct {
	*pgStore
	group *group

	config  atomic.Pointer[rowsConfig]
	fetches atomic.Uint64  // counts fetches: each begins at another partition, so that a busy one cannot starve the others
	ends    []atomic.Int64 // the last sequence of each partition that fetches have seen; only to notice a log that has lost events
	// sizes has the mean event size of the last fetch, so that the next one seldom leases more bytes than it may return.
	sizes storekit.EventSizes

	unreturned storeparts.UnreturnedLeases // that no caller has got; the next fetch releases them, or they expire
}

// rowsConfig has the settings of a group as this process has last seen them. A fetch leases nothing if the stored ones have another hash.
type rowsConfig struct {
	settings.Group
	hash   int64
	where  []store.Predicate // the conditions of the group's filter
	filter rowsFilter        // the same, in the form that the SQL functions take
}

func (p *pgStore) newRowsGroup(g *group, document string, hash int64) *rowsGroup {
	rows := &rowsGroup{pgStore: p, group: g, ends: make([]atomic.Int64, g.stream.partitions)}
	rows.config.Store(new(rowsConfig))
	_ = rows.useConfig(document, hash) // the first fetch returns the error
	return rows
}

// useConfig remembers the settings of the group. After an error it keeps the old hash, so the next fetch gets the settings again.
func (g *rowsGroup) useConfig(document string, hash int64) error {
	stored, err := settings.DecodeGroup(document)
	if err != nil {
		return err
	}
	where, err := stored.Filter.Predicates()
	if err != nil {
		return fmt.Errorf("%w: cannot decode the configuration of the group: %v", rheo.ErrRefused, err) //nolint:errorlint // an error has one kind
	}
	g.config.Store(&rowsConfig{Group: stored, hash: hash, where: where, filter: translateFilter(where)})
	return nil
}

// noteEnd stores the last sequence of a partition, unless another fetch has stored one since this one read known. It reports whether the log has
// become shorter, as after a failover. The fetch then lists the partition in its report, as Shortened.
func (g *rowsGroup) noteEnd(partition int, known, end int64) (hasShrunk bool) {
	isReplaced := g.ends[partition].CompareAndSwap(known, end)
	return isReplaced && end < known
}
