package rheo

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Tail returns events as they arrive, until ctx ends. It needs no group, and it stores nothing. If the store is unreachable,
// Tail waits until it comes back. Its last element is an error: that of ctx, or one that waiting cannot fix.
//
// Tail starts at the position at. Before it passes you an event, it moves at past that event, so that you can save it and continue there
// later. If at is [End], Tail replaces it by the present position when it starts, so you can also continue before the first event.
// If at is nil, Tail starts with the next event.
func (s *Stream) Tail(ctx context.Context, filter Filter, at *Position) iter.Seq2[Event, error] {
	if at == nil {
		next := End
		at = &next
	}
	return func(yield func(Event, error) bool) {
		t := tail{stream: s, at: at, yield: func(e Event) bool { return yield(e, nil) }}
		if err := t.run(ctx, filter); err != nil {
			yield(Event{}, s.wrapError("tail", err))
		}
	}
}

// tail is one run of [Stream.Tail].
type tail struct {
	stream *Stream
	where  []store.Predicate
	after  []int64 // the last sequence that was read, by partition
	at     *Position
	yield  func(Event) bool
}

// run returns nil when the caller has left the loop.
func (t *tail) run(ctx context.Context, filter Filter) error {
	where, err := filter.parse()
	if err != nil {
		return err
	}
	t.where = where
	hints, stop := t.stream.client.watchStream(t.stream.name)
	defer stop()
	poll := pollInterval(t.stream.client.store)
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
				t.stream.client.logger.WarnContext(ctx, "tail waits for the store", "stream", t.stream.name, "error", err)
			}
			wait = storeBackoff.delay(failures)
		case err != nil:
			return err
		default:
			failures = 0
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-hints:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// readNew yields all events that the stream has now and the caller has not. It takes a page of each partition in turn. It
// reports whether the caller has left the loop.
func (t *tail) readNew(ctx context.Context) (left bool, err error) {
	const pageSize = 500
	if t.after == nil {
		if t.after, err = t.stream.resolvePosition(ctx, *t.at); err != nil {
			return false, err
		}
		*t.at = positionAfter(t.after)
	}
	info, err := t.stream.readInfo(ctx, t.stream.client.store)
	if err != nil {
		return false, err
	}
	for behind := true; behind; {
		behind = false
		for partition, last := range info.Last {
			t.after[partition] = max(t.after[partition], info.First[partition]-1)
			if t.after[partition] >= last {
				continue
			}
			page, err := t.stream.client.store.Read(ctx, store.ReadRequest{
				Stream: t.stream.name, Partition: partition, After: t.after[partition], Limit: pageSize,
			})
			if err != nil {
				return false, err
			}
			if !t.yieldPage(partition, page) {
				return true, nil
			}
			if len(page) < pageSize { // the log no longer has the others
				t.after[partition] = max(t.after[partition], last)
			}
			behind = behind || t.after[partition] < last
		}
	}
	return false, nil
}

// yieldPage reports whether the caller wants more.
func (t *tail) yieldPage(partition int, page []Event) bool {
	for i := range page {
		t.after[partition] = page[i].Sequence
		if !meetsAll(t.where, &page[i]) {
			continue
		}
		*t.at = positionAfter(t.after)
		if !t.yield(page[i]) {
			return false
		}
	}
	return true
}

// watchStream returns a channel that receives a value when there may be new events in the stream. It is nil if the store has no
// such hints.
func (c *Client) watchStream(stream string) (hints <-chan struct{}, stop func()) {
	if notifier, ok := c.ownStore.(store.Notifier); ok {
		return notifier.Notify(stream)
	}
	return nil, func() {}
}
