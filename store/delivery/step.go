package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file runs one step: it gets some ledgers, lets the caller edit them in memory, and writes them. Many processes
// change the same ledger. A store makes a step safe in one of two ways:
//
//	Locker   locks the ledgers first, and writes all of them or none
//	Swapper  writes each ledger only if it still has the version that was read (compare-and-swap); the others are conflicts
//
// storage.go defines both, and the Query, Snapshot and Write that they exchange with a step. update.go repeats steps after conflicts.
//
// Each write of the engine comes through finishWrite. A change must keep its ascending order of partitions, or
// processes deadlock. And it must cache changed ledgers only after the store has answered without an error. TestFaultAtEachCall
// fails each call of the store in turn.

// step is one try to change ledgers: read, edit, write.
type step struct {
	now     time.Time // of the store; zero unless the query has WithConfig
	config  *config
	reader  Reader
	ledgers []*Change
	hasMore bool // partitions that are not in ledgers may have something to fetch, too
	// write is what the storage gets. The editFunc sets its options, and finishWrite adds the ledgers.
	write Write
}

// editFunc changes ledgers of a step, and sets isChanged for them. If it returns an error, it has changed none.
type editFunc func(ctx context.Context, s *step) error

// runStep reads ledgers from the store, edits them, and writes them. It locks them if it can.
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
	var s *step // do not read it after an error: the storage may still run the function that sets it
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

// swapLedgers writes the edited ledgers of a step without locks. The storage sets Written for those that nobody else has changed.
func (g *Group) swapLedgers(ctx context.Context, s *step) error {
	if w := g.finishWrite(s); w != nil {
		if err := g.swapper.Swap(ctx, w); err != nil {
			return err
		}
	}
	g.cacheLedgers(s.ledgers)
	return nil
}

// loadStep returns a step on ledgers that it has read without locks.
func (g *Group) loadStep(ctx context.Context, q *Query) (*step, error) {
	snapshot, err := g.storage.Load(ctx, q)
	if err != nil {
		return nil, err
	}
	return g.newStep(q, &snapshot)
}

// newStep returns a step on the ledgers of a snapshot.
func (g *Group) newStep(q *Query, snapshot *Snapshot) (*step, error) {
	isFetch := q.Due != nil
	if !isFetch && len(snapshot.Rows) < len(q.Partitions) { // only a fetch may get fewer ledgers than it has asked for
		return nil, storekit.ErrNoGroup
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
		if err != nil && q.Resets { // a seek (a move of the cursor) replaces the ledger anyway, so it can repair a damaged one
			r.Ledger = ledger.New(0)
			s.ledgers[i], err = NewChange(r)
		}
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

// finishWrite adds the changed ledgers to the write of a step, and returns it, or nil if there are none.
// Its effects must be harmless if the write is never sent: claimBySwap also calls it to give up a step.
func (g *Group) finishWrite(s *step) *Write {
	w := &s.write
	w.Ordered = s.config.settings.Ordered
	for _, c := range s.ledgers {
		if !c.isChanged {
			continue
		}
		w.Changes = append(w.Changes, c)
		g.partitions[c.Partition].versions.noteSent(c.NewVersion)
		if len(c.Rejected) > 0 { // dead letters must survive a crash, so the store must wait for the disk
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

// conflicts returns the partitions that the step has changed and not written, ascending. Either the store has refused
// them, or claimBySwap has not sent them.
func (s *step) conflicts() (partitions []int) {
	for _, c := range s.write.Changes {
		if !c.Written {
			partitions = append(partitions, c.Partition)
		}
	}
	return partitions
}

// withoutConflict returns the other partitions of the step: those that were written, or needed no write.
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
