package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file runs a step, which reads some ledgers, lets the caller edit them in memory, and writes them back. Since
// many processes change the same ledger, the store has to make the step safe in one of two ways (see storage.go):
//
//	Locker   locks the ledgers first, and writes all of them or none
//	Swapper  writes each ledger only if its version is unchanged (compare-and-swap); the others are conflicts
//
// update.go retries steps after conflicts.
//
// Every write goes through finishWrite, which must keep the partitions in ascending order, or processes would deadlock.
// Changed ledgers may be cached only after the store has reported success. TestFaultAtEachCall fails each call to the
// store in turn.

// A step is one attempt to read, modify and write ledgers.
type step struct {
	now     time.Time // the store's time; zero unless the query has WithConfig
	config  *config
	reader  Reader
	ledgers []*Change
	hasMore bool // partitions that aren't in ledgers may have work too
	// write is passed to the storage. The editFunc sets its options, and finishWrite adds the ledgers.
	write Write
}

// An editFunc modifies a step's ledgers and sets isChanged on each ledger that it modified. If it returns an error, it
// must have left them all unchanged.
type editFunc func(ctx context.Context, s *step) error

// runStep reads, edits and writes ledgers, using locks if the storage has them.
func (g *Group) runStep(ctx context.Context, q *Query, edit editFunc) (*step, error) {
	if g.locker != nil {
		return g.runLockedStep(ctx, q, edit)
	}
	s, err := g.loadStep(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := edit(ctx, s); err != nil {
		return nil, err
	}
	return s, g.swapLedgers(ctx, s)
}

func (g *Group) runLockedStep(ctx context.Context, q *Query, edit editFunc) (*step, error) {
	var s *step // don't read s after an error, because the storage may still be running the callback
	err := g.locker.Lock(ctx, q, func(ctx context.Context, snapshot Snapshot) (_ *Write, err error) {
		s, err = g.newStep(q, &snapshot)
		if err != nil {
			return nil, err
		}
		if err := edit(ctx, s); err != nil {
			return nil, err
		}
		return g.finishWrite(s), nil
	})
	if err != nil {
		return nil, err
	}
	s.reader = g.storage // the transaction has ended
	for _, c := range s.ledgers {
		c.Written = c.isChanged
	}
	g.cacheLedgers(s.ledgers)
	return s, nil
}

// swapLedgers writes a step's edited ledgers with compare-and-swap. The storage sets Written on each swap that
// succeeded.
func (g *Group) swapLedgers(ctx context.Context, s *step) error {
	if w := g.finishWrite(s); w != nil {
		if err := g.swapper.Swap(ctx, w); err != nil {
			return err
		}
	}
	g.cacheLedgers(s.ledgers)
	return nil
}

// loadStep reads ledgers without locking them, and returns a step for them.
func (g *Group) loadStep(ctx context.Context, q *Query) (*step, error) {
	snapshot, err := g.storage.Load(ctx, q)
	if err != nil {
		return nil, err
	}
	return g.newStep(q, &snapshot)
}

func (g *Group) newStep(q *Query, snapshot *Snapshot) (*step, error) {
	isFetch := q.Due != nil
	if !isFetch && len(snapshot.Rows) < len(q.Partitions) { // only a fetch may get fewer ledgers than it asked for
		return nil, storeparts.ErrNoGroup
	}
	config, err := g.useConfig(snapshot.Config)
	if err != nil {
		return nil, err
	}
	s := &step{now: snapshot.Now, config: config, reader: snapshot.Reader, hasMore: snapshot.More, write: Write{TookLeases: q.TakesLeases}}
	if s.reader == nil {
		s.reader = g.storage
	}
	g.noteVersions(snapshot.Rows)
	sortRows(q, snapshot.Rows)
	s.ledgers = make([]*Change, len(snapshot.Rows))
	for i, r := range snapshot.Rows {
		s.ledgers[i], err = NewChange(r)
		if err != nil && q.Resets { // a seek replaces the ledger anyway, so it can tolerate a damaged one
			r.Ledger = ledger.New(0)
			s.ledgers[i], err = NewChange(r)
		}
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// finishWrite collects the step's changed ledgers into its Write, and returns nil if there are no changes. Its side
// effects must be harmless if the write is never sent, because claimBySwap also calls it when abandoning a step.
func (g *Group) finishWrite(s *step) *Write {
	w := &s.write
	w.Ordered = s.config.settings.Ordered
	for _, c := range s.ledgers {
		if !c.isChanged {
			continue
		}
		w.Changes = append(w.Changes, c)
		g.partitions[c.Partition].versions.noteSent(c.NewVersion)
		if len(c.Rejected) > 0 { // dead letters must survive a crash
			w.FlushLater = false
		}
		g.partitions[c.Partition].followWrite(c)
	}
	if len(w.Changes) == 0 {
		return nil
	}
	slices.SortFunc(w.Changes, func(a, b *Change) int { return a.Partition - b.Partition })
	return w
}

// conflicts returns, in ascending order, the partitions that the step changed but didn't write, because the store
// refused them or claimBySwap didn't send them.
func (s *step) conflicts() (partitions []int) {
	for _, c := range s.write.Changes {
		if !c.Written {
			partitions = append(partitions, c.Partition)
		}
	}
	return partitions
}

// withoutConflict returns the step's partitions that were written or needed no write.
func (s *step) withoutConflict() (partitions []int) {
	for _, c := range s.ledgers {
		if c.Written || !c.isChanged {
			partitions = append(partitions, c.Partition)
		}
	}
	return partitions
}

func (s *step) hasWritten() bool {
	return slices.ContainsFunc(s.write.Changes, func(c *Change) bool { return c.Written })
}
