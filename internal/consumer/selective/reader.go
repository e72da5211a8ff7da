package selective

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Log is the reader's view of a stream. Package rheo implements it.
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
	Last    int64 // the next read starts after this sequence
	IsFull  bool  // more events may follow
}

const (
	// If a partition has more than pageSize new events, the reader just wakes all groups, since each can skip many
	// events in one fetch.
	pageSize = 200
	// readPause lets a busy stream's events share one read. It doesn't delay the first event after a quiet period.
	readPause = 20 * time.Millisecond
	// checkInterval is how often the reader checks whether the log has shrunk, as it can after a failover.
	checkInterval = time.Second
)

// reader tails one stream.
type reader struct {
	log       Log
	wake      func(Matcher)
	after     []int64 // last sequence read, by partition; nil until the ends are known
	checkedAt time.Time
	calls     timing.CallTime
}

// startReader reads the new events after each notification, until stop is called.
func startReader(ctx context.Context, log Log, wake func(Matcher)) (stop func()) {
	// The reader may outlive the consumer that starts it.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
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
		if err := r.readNew(ctx); err != nil { // the groups' own fetches will report the error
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
	// With a single partition, there is no need to ask which one has grown.
	if len(r.after) == 1 && time.Since(r.checkedAt) < checkInterval {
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

// isJustBehind reports whether the reader is at most one page behind in every partition.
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
		r.checkedAt = time.Time{} // make the next read check how far behind we are
	}
	r.wake(page.Matches)
	return nil
}

// skipTo jumps to ends. It wakes all groups, because any of them may want the unread events.
func (r *reader) skipTo(ends []int64) {
	r.after = ends
	r.wake(matchAll)
}

func matchAll([]store.Predicate) bool { return true }
