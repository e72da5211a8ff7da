package pgstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// An append in the user's transaction must not lock a partition, because the transaction may stay open for a long time.
// It therefore only stages its events, by inserting them into the pending table without sequences. After the commit, a
// mover puts them into the log (tx_sequence.go).

// Append implements [rheo.Store]. It takes no locks, so user transactions never wait for each other.
func (t *txStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	if len(r.Expected) > 0 {
		return nil, 0, fmt.Errorf("%w: an append in your transaction cannot expect a sequence, because events get theirs after the commit",
			rheo.ErrUnsupported)
	}
	if err := t.pool.checkEncoding(events...); err != nil {
		return nil, 0, err
	}
	traffic := t.trafficOf(r.Stream)
	mustNotify := t.announceCommit(r.Stream, traffic)
	var isStored bool
	if location := traffic.location.Load(); len(events) == 1 && !mustNotify && location != nil {
		isStored, err = t.appendOne(ctx, r, &events[0], *location)
	}
	if err == nil && !isStored {
		err = t.appendInPieces(ctx, r, events, mustNotify, traffic)
	}
	if err != nil {
		return nil, 0, err
	}
	return slices.Clone(events), 0, nil
}

// appendOne is the fast path for a busy stream, and costs little more than a plain insert. If it stores nothing, the
// caller falls back to appendAll, which finds out why.
func (t *txStore) appendOne(ctx context.Context, r store.AppendRequest, e *rheo.Event, location string) (isStored bool, err error) {
	metadata, err := encodeMetadata(e)
	if err != nil {
		return false, err
	}
	if err := t.begin(ctx); err != nil {
		return false, err
	}
	statement := t.sql("tx_append_one")
	if r.NewIDs {
		statement = t.sql("tx_append_new")
	}
	rows, err := t.querier.exec(ctx, statement, location, r.Stream, r.Partitions,
		e.Timestamp, e.Partition, e.ID, e.Key, e.Type, metadata, string(e.Payload))
	return rows > 0, t.txError(ctx, err)
}

// txAppend is the parameter of tx_append.sql.
type txAppend struct {
	Stream     string    `json:"stream"`
	Partitions int       `json:"partitions"`
	NewIDs     bool      `json:"new_ids"`
	Notify     string    `json:"notify,omitempty"` // the table whose OID names the channel; see sql/channel.sql
	Events     []txEvent `json:"events"`
}

type txEvent struct {
	Number    int               `json:"number"`
	Timestamp time.Time         `json:"ts"`
	Partition int               `json:"partition"`
	ID        string            `json:"id"`
	Key       string            `json:"key"`
	Type      string            `json:"type"`
	Metadata  map[string]string `json:"metadata"`
	Payload   string            `json:"payload"`
}

// pieceEvents keeps the intermediate results of tx_append.sql within the default work_mem. Splitting an append costs a
// savepoint, which only pays off for more than two pieces.
const pieceEvents = 500

// appendInPieces calls appendAll, once per piece if the append is large. If a piece fails, it rolls back the earlier
// pieces, because the user may still commit.
func (t *txStore) appendInPieces(ctx context.Context, r store.AppendRequest, events []rheo.Event, mustNotify bool, traffic *txTraffic) error {
	maxEvents := len(events)
	if maxEvents > 2*pieceEvents && storeparts.MayAppendInPieces(ctx) {
		maxEvents = pieceEvents
	}
	if len(events) == maxEvents && countUpTo(events, maxStatementBytes) == len(events) {
		return t.appendAll(ctx, r, events, mustNotify, traffic)
	}
	if _, err := t.querier.exec(ctx, "SAVEPOINT rheo_append"); err != nil {
		return t.txError(ctx, err)
	}
	var err error
	for rest := events; len(rest) > 0 && err == nil; {
		n := countUpTo(rest[:min(len(rest), maxEvents)], pieceBytes)
		err = t.appendAll(ctx, r, rest[:n], mustNotify, traffic)
		rest = rest[n:]
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	if err != nil {
		// If this fails, the user's transaction can't commit anyway.
		_, _ = t.querier.exec(ctx, "ROLLBACK TO SAVEPOINT rheo_append")
	}
	_, releaseErr := t.querier.exec(ctx, "RELEASE SAVEPOINT rheo_append")
	return cmp.Or(err, t.txError(ctx, releaseErr))
}

// countUpTo returns how many leading events it takes to reach the given size.
func countUpTo(events []rheo.Event, bytes int) int {
	n := 0
	for ; n < len(events) && bytes > 0; n++ {
		bytes -= storequery.EventBytes(&events[n])
	}
	return n
}

func (t *txStore) appendAll(ctx context.Context, r store.AppendRequest, events []rheo.Event, mustNotify bool, traffic *txTraffic) error {
	request := txAppend{Stream: r.Stream, Partitions: r.Partitions, NewIDs: r.NewIDs, Events: make([]txEvent, len(events))}
	if mustNotify {
		request.Notify = t.names.quoteName("pending")
	}
	for i := range events {
		e := &events[i]
		request.Events[i] = txEvent{i, e.Timestamp, e.Partition, e.ID, e.Key, e.Type, e.Metadata, string(e.Payload)}
	}
	var found, conflict bool
	var partition int
	var location, id string
	err := t.runStatement(ctx, "tx_append", request, func(row row) error {
		found = true
		return row.Scan(&location, &conflict, &partition, &id, new(bool))
	})
	switch {
	case err != nil:
		return err
	case !found:
		return storeparts.ErrNoStream
	case conflict:
		return fmt.Errorf("%w: partition %d has another event with the ID %q; give each event an ID of its own", rheo.ErrConflict, partition, id)
	}
	traffic.location.Store(&location)
	return nil
}

// txTraffic tracks this process's transactional appends to one stream.
type txTraffic struct {
	pace       storeparts.Pace
	notifiedAt atomic.Pointer[time.Time]
	// location is the ctid at which appendAll last found the stream's row. Looking there is cheaper than an index
	// lookup.
	location atomic.Pointer[string]
}

func (p *pgStore) trafficOf(stream string) *txTraffic {
	found, ok := p.traffic.Load(stream)
	if !ok {
		found, _ = p.traffic.LoadOrStore(stream, new(txTraffic))
	}
	return found.(*txTraffic)
}

// busyNoticeInterval is how often a process announces that its transactions are appending without notifying.
const busyNoticeInterval = 100 * time.Millisecond

// announceCommit makes sure that a mover will find the events that a transaction is about to append. On a quiet stream
// it returns true, and the transaction must send a notification itself. On a busy stream that would be too slow,
// because PostgreSQL serializes the commits of notifying transactions. The process then sends an occasional notice from
// outside the transaction instead, which keeps the movers polling.
func (p *pgStore) announceCommit(stream string, traffic *txTraffic) (mustNotify bool) {
	now := time.Now()
	isBusy := traffic.pace.Add(now)
	notifiedAt := traffic.notifiedAt.Load()
	switch {
	case p.options.WithoutNotify:
		p.wakeMover(stream)
	case !isBusy:
		return true
	case (notifiedAt == nil || now.Sub(*notifiedAt) > busyNoticeInterval) && traffic.notifiedAt.CompareAndSwap(notifiedAt, &now):
		p.announce(&notice{Stream: stream, IsBusy: true})
	}
	return false
}
