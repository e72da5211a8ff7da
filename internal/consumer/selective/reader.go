package selective

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Log has the calls on a stream that the reader needs. Package rheo implements it.
type Log interface {
	// WatchStream returns all notifications of the stream.
	WatchStream() (notifications <-chan struct{}, stop func())
	// ReadEnds returns the last sequence of each partition.
	ReadEnds(ctx context.Context) ([]int64, error)
	// ReadPage reads up to limit events that follow a sequence.
	ReadPage(ctx context.Context, partition int, after int64, limit int) (Page, error)
}

// Matcher reports whether a filter selects at least one of some events.
type Matcher func(filter []store.Predicate) bool

// Page describes the events of one read.
type Page struct {
	Matches Matcher
	Last    int64 // the sequence after which the next read begins
	IsFull  bool  // more events may follow
}

const (
	// If a partition has more than pageSize new events, all groups are woken, since each can then skip many in one step.
	pageSize = 200
	// readPause lets the events of a busy stream share a read. The first event after a quiet time does not wait for it.
	readPause = 20 * time.Millisecond
	// checkInterval is how often the reader checks that the log has not become shorter, as after a failover.
	checkInterval = time.Second
)

// reader follows the end of one stream.
type reader struct {
	log       Log
	wake      func(Matcher)
	after     []int64 // the last sequence that was read, by partition; nil until the ends are known
	checkedAt time.Time
	calls     timing.CallTime
}

// startReader reads the new events after each notification, until stop is called.
func startReader(ctx context.Context, log Log, wake func(Matcher)) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // it may outlast the consumer that starts it
	r := &reader{log: log, wake: wake}
	var running sync.WaitGroup
	running.Go(func() { r.run(store.AllowPending(ctx)) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (r *reader) run(ctx context.Context) {
	notifications, stop := r.log.WatchStream()
	defer stop()
	for {
		if err := r.readNew(ctx); err != nil { // the groups' own fetches report a store that fails
			r.skipTo(nil)
		}
		timing.WaitUnlessEnded(readPause, ctx.Done())
		select {
		case <-notifications:
		case <-ctx.Done():
			return
		}
	}
}

// readNew wakes the groups that want one of the new events.
func (r *reader) readNew(ctx context.Context) error {
	ctx, end := r.calls.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	if len(r.after) == 1 && time.Since(r.checkedAt) < checkInterval { // there is no need to ask which partition has grown
		return r.readPartition(ctx, 0)
	}

	ends, err := r.log.ReadEnds(ctx)
	if err != nil {
		return err
	}
	r.checkedAt = time.Now()
	if !r.isJustBehind(ends) {
		r.skipTo(ends)
		return nil
	}
	for partition, last := range ends {
		if last <= r.after[partition] {
			continue
		}
		if err := r.readPartition(ctx, partition); err != nil {
			return err
		}
		r.after[partition] = max(r.after[partition], last)
	}
	return nil
}

// isJustBehind reports whether one page of each partition takes the reader to these ends.
func (r *reader) isJustBehind(ends []int64) bool {
	if len(ends) != len(r.after) {
		return false
	}
	for partition, last := range ends {
		unread := last - r.after[partition]
		if unread < 0 || unread > pageSize {
			return false
		}
	}
	return true
}

func (r *reader) readPartition(ctx context.Context, partition int) error {
	page, err := r.log.ReadPage(ctx, partition, r.after[partition], pageSize)
	if err != nil {
		return err
	}
	r.after[partition] = page.Last
	if page.IsFull {
		page.Matches = matchAll
		r.checkedAt = time.Time{} // the next read finds out how far behind it is
	}
	r.wake(page.Matches)
	return nil
}

// skipTo leaves events unread, and so wakes all groups.
func (r *reader) skipTo(ends []int64) {
	r.after = ends
	r.wake(matchAll)
}

func matchAll([]store.Predicate) bool { return true }
