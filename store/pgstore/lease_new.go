package pgstore

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// If many processes fetch from one partition, most of them would lose the race to write its ledger. So for the plain
// case, the database does the fetch itself: the function lease_new locks the ledger, adds a lease for the events after
// the cursor, and returns them, all in one round trip. store/delivery/lease_new.go says when that is allowed.

// LoadAndLease implements [delivery.Leaser], with the function lease_new.
func (g *groupStorage) LoadAndLease(ctx context.Context, q *delivery.Query, n *delivery.NewEvents) (delivery.Snapshot, error) {
	s := g.group.stream
	var r reply
	var hasStaged bool
	send := func() error {
		return g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			r = reply{}
			n.Leased = nil
			batch.Queue(g.sql("settings"), true, true)
			g.queueLease(batch, q, n)
			g.queueLoad(batch, q, &r, &hasStaged)
			g.queueServed(batch, n.Version)
			g.queueOwedReport(batch)
		})
	}
	if err := send(); err != nil {
		return delivery.Snapshot{}, err
	}
	if hasStaged && len(n.Leased) > 0 {
		s.mover.Hint()
	} else if hasStaged {
		if err := s.moveAndRepeat(store.AllowPending(ctx), send); err != nil {
			return delivery.Snapshot{}, err
		}
	}
	if len(n.Leased) > 0 {
		g.noteServed(slices.ContainsFunc(n.Leased, func(l delivery.Leased) bool { return l.Cursor < l.Last }))
		return r.Snapshot, nil
	}
	r.More = len(r.Rows) == delivery.MaxDue
	return r.finishSnapshot()
}

// LeasesNew implements [delivery.Leaser]. It is false if the commits of handlers need the column leases, which only Go can write.
func (g *groupStorage) LeasesNew() bool { return !g.group.listsLeases.Load() }

// holder is the parameter of lease_new that says who gets the events. Both fields are bytes of the ledger, in hexadecimal.
type holder struct {
	Claim    string `json:"claim"`
	Consumer string `json:"consumer"`
}

// queueLease queues the statements that lease new events and read them.
func (g *groupStorage) queueLease(batch *pgx.Batch, q *delivery.Query, n *delivery.NewEvents) {
	s := g.group.stream
	encoded, _ := json.Marshal(holder{ //nolint:errchkjson // two strings always work
		Claim:    hex.EncodeToString(binary.LittleEndian.AppendUint64(nil, n.Claim)),
		Consumer: hex.EncodeToString([]byte(n.Consumer)),
	})
	batch.Queue(g.sql("lease_new"), s.id, g.group.id, slices.Collect(q.InTurn()), n.Config, g.clock.NowParameter(),
		q.Due.Max, string(encoded), n.Duration.Microseconds(), n.Version, n.PassesDue,
	).Query(func(rows pgx.Rows) error {
		l := delivery.Leased{Row: delivery.Row{Version: n.Version}}
		var expires int64
		_, err := pgx.ForEachRow(rows, []any{&l.Partition, &l.First, &l.Last, &l.From, &l.Cursor, &expires, &l.Encoded}, func() error {
			n.Leased = append(n.Leased, l)
			n.Expires = time.UnixMicro(expires).UTC()
			l.Encoded = nil
			return nil
		})
		return err
	})
	batch.Queue(g.sql("read_leased"), s.id).Query(scanEvents(s.name, n.Receive))
}

// storedTail is the column tail of a ledger.
type storedTail struct {
	ledger.Tail
	Version int64       `json:"version"`
	Added   [0]struct{} `json:"added"` // only lease_new adds leases
}

// encodeLedger returns the columns ledger and tail. The tail is "" if the database must not lease new events.
func encodeLedger(c *delivery.Change, withTail bool) (encoded []byte, tail string) {
	encoded, end := c.Ledger.MarshalWithTail()
	if !withTail {
		return encoded, ""
	}
	text, _ := json.Marshal(storedTail{Tail: end, Version: c.NewVersion}) //nolint:errchkjson // numbers always work
	return encoded, string(text)
}

// scanMerged reads the result of ledger_merge.sql.
func scanMerged(c *delivery.Change) func(pgx.Row) error {
	c.Written = false
	c.Current = nil
	return func(row pgx.Row) error {
		var current delivery.Row
		var found bool
		if err := scanRow(&found, &current.Version, &current.Cursor, &current.Encoded)(row); err != nil || !found {
			return err
		}
		c.Written = current.Version == c.NewVersion
		if current.Encoded != nil {
			c.Current = &current
		}
		return nil
	}
}
