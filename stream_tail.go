package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Tail follows a stream without a group, like `tail -f`. It keeps each partition's last sequence number in memory,
// reads what follows, and then waits for a notification or the next poll.
//
// After a failover, the database may have lost events 98 to 100 and reused their numbers for new events, which a tail
// at 100 would silently skip. To detect that, each read starts one event early and checks that this event is unchanged.

// Tail yields events as they arrive, until ctx is cancelled. It needs no group and stores no progress. If the store
// is unreachable, Tail waits for it to come back. The iterator always ends with an error: either the context's, or
// one that retrying cannot fix.
//
// Tail starts from *at, and advances *at past each event before yielding it, so that you can save the position and
// resume later. [End] is replaced by the current position as soon as Tail starts, which lets you resume even if no
// event has arrived. If at is nil, Tail starts with the next event to be appended.
//
// Tail fails with [ErrNotFound] if the stream is deleted, even if it is then recreated. It fails with [ErrConflict] if
// the database loses events that Tail has already read, as in a failover or restore. New events then reuse the sequence
// numbers of the lost ones, so Tail cannot tell where the new events start.
func (s *Stream) Tail(ctx context.Context, filter Filter, at *Position) iter.Seq2[Event, error] {
	if at == nil {
		next := End
		at = &next
	}
	return func(yield func(Event, error) bool) {
		t := tail{stream: s, at: at, size: newPageSize(maxPageSize), yield: func(e Event) bool { return yield(e, nil) }}
		if err := t.run(ctx, filter); err != nil {
			yield(Event{}, s.wrapError("tail", err))
		}
	}
}

type tail struct {
	stream   *Stream
	streamID string
	savedID  string // stream ID to write into *at; empty if the caller's position had only sequence numbers
	where    []store.Predicate
	after    []int64     // last sequence number read, by partition
	read     []eventMark // last event read, by partition
	at       *Position
	size     pageSize
	yield    func(Event) bool

	checked   int       // the idle partition to reread next; see checkInterval
	checkedAt time.Time // when checked last advanced
}

// eventMark distinguishes an event from another that reuses its sequence number.
type eventMark struct {
	sequence  int64
	id        string
	timestamp int64
}

func markOf(e *Event) eventMark { return eventMark{e.Sequence, e.ID, e.Timestamp.UnixMicro()} }

var errEventsLost = fmt.Errorf("%w: the database has lost events that were read, as after a failover or a restore; "+
	"start again at a time before the loss", ErrConflict)

const (
	// lostEventsGrace is how long events must stay missing before Tail fails, because a new primary can briefly return
	// stale data.
	lostEventsGrace = time.Second
	// checkInterval is how often a tail rereads one of its idle partitions, in case that partition has lost events and
	// then grown back to the same length.
	checkInterval = 3 * time.Second
)

// run returns nil if the caller breaks out of its loop.
func (t *tail) run(ctx context.Context, filter Filter) error {
	where, err := filter.parse()
	if err != nil {
		return err
	}
	t.where = where
	notifications, stop := t.stream.client.store.Notify(t.stream.name)
	defer stop()
	poll := consumer.PollInterval(t.stream.client.store)
	var lostSince time.Time // when events first appeared to be lost
	for failures := 0; ; {
		left, err := t.readNew(ctx)
		wait := poll
		switch {
		case left:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, ErrUnavailable), errors.Is(err, ErrAmbiguous), errors.Is(err, context.DeadlineExceeded):
			failures++
			if failures == 1 {
				t.stream.client.logger.WarnContext(ctx, "tail is waiting for the store", "stream", t.stream.name, "error", err)
			}
			wait = timing.StoreBackoff.Delay(failures)
		case errors.Is(err, errEventsLost) && (lostSince.IsZero() || time.Since(lostSince) < lostEventsGrace):
			lostSince = cmp.Or(lostSince, time.Now())
			wait = lostEventsGrace
		case err != nil:
			return err
		default:
			failures = 0
			lostSince = time.Time{}
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-notifications:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// readNew yields all new events, reading a page from each partition in turn. It reports whether the caller has broken
// out of its loop.
func (t *tail) readNew(ctx context.Context) (left bool, err error) {
	if t.after != nil {
		// Don't make the store number newly committed events for us. A busy stream then arrives in batches, each
		// followed by a notification.
		ctx = store.AllowPending(ctx)
	}
	info, err := t.stream.readInfo(ctx, t.stream.client.store)
	if err == nil && t.after == nil {
		err = t.start(ctx, &info)
	}
	if err == nil {
		err = t.followEnds(ctx, &info)
	}
	if err != nil {
		return false, err
	}
	var behind []int
	for partition, last := range info.Last {
		if t.after[partition] < last || t.isToCheck(partition) {
			behind = append(behind, partition)
		}
	}
	for len(behind) > 0 {
		partition := behind[0]
		page, more, err := t.readPage(ctx, partition)
		if err != nil {
			return false, err
		}
		left, err := t.yieldPage(ctx, partition, page)
		if left || err != nil {
			return left, err
		}
		behind = behind[1:]
		if more && t.after[partition] < info.Last[partition] {
			behind = append(behind, partition)
		}
	}
	if time.Since(t.checkedAt) >= checkInterval {
		t.checked = (t.checked + 1) % len(t.after)
		t.checkedAt = time.Now()
	}
	return false, nil
}

func (t *tail) start(ctx context.Context, info *StreamInfo) (err error) {
	if t.after, err = t.stream.resolveIn(ctx, info, *t.at); err != nil {
		return err
	}
	if *t.at == Beginning {
		for partition, first := range info.First {
			t.after[partition] = first - 1
		}
	}
	t.streamID = info.ID
	t.read = make([]eventMark, len(t.after))
	if !t.at.hasOnlySequences() { // see Position
		t.savedID = info.ID
	}
	*t.at = positionAfter(t.after, t.savedID)
	return nil
}

// followEnds skips events that were trimmed. It fails if the stream was recreated or a partition has become shorter.
func (t *tail) followEnds(ctx context.Context, info *StreamInfo) error {
	if info.ID != t.streamID || len(info.Last) != len(t.after) {
		return fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
	}
	var missed int64
	for partition, last := range info.Last {
		if last < t.after[partition] {
			return fmt.Errorf("partition %d ends at sequence %d, not %d: %w", partition, last, t.after[partition], errEventsLost)
		}
		trimmed := max(info.First[partition]-1-t.after[partition], 0)
		t.after[partition] += trimmed
		missed += trimmed
	}
	if missed > 0 {
		t.stream.client.logger.WarnContext(ctx, "MaxAge or MaxEvents has removed events before tail could read them", "stream", t.stream.name, "events", missed)
	}
	return nil
}

// isToCheck reports whether an idle partition is due to be reread; see checkInterval.
func (t *tail) isToCheck(partition int) bool {
	return partition == t.checked && t.after[partition] > 0 && time.Since(t.checkedAt) >= checkInterval
}

// readPage returns a partition's next events. It also rereads the last event seen to verify that it is unchanged, so
// the page size must be at least 2.
//
// A missing event may have been erased, but the reply may also be stale, so the tail skips it only after seeing a later
// event.
func (t *tail) readPage(ctx context.Context, partition int) (page []Event, more bool, err error) {
	after := t.after[partition]
	page, err = t.stream.client.store.Read(store.AllowShortPage(ctx), store.ReadRequest{
		Stream: t.stream.name, StreamID: t.streamID, Partition: partition, After: max(after-1, 0), Limit: t.size.count,
	})
	page, more = cutPage(page, t.size.count)
	t.size.adaptTo(page)
	if err != nil || len(page) == 0 || page[0].Sequence > after {
		return page, more, err
	}
	found := markOf(&page[0])
	if known := t.read[partition]; known.sequence == after && known != found {
		return nil, false, fmt.Errorf("sequence %d of partition %d is now a different event: %w", after, partition, errEventsLost)
	}
	t.read[partition] = found
	return page[1:], more, nil
}

// yieldPage reports whether the caller has broken out of its loop.
func (t *tail) yieldPage(ctx context.Context, partition int, page []Event) (left bool, err error) {
	for i := range page {
		isSelected, err := checkMatch(ctx, t.where, &page[i])
		if err != nil {
			return false, err
		}
		t.after[partition] = page[i].Sequence
		t.read[partition] = markOf(&page[i])
		if !isSelected {
			continue
		}
		*t.at = positionAfter(t.after, t.savedID)
		if !t.yield(page[i]) {
			return true, nil
		}
	}
	return false, nil
}
