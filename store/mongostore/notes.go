package mongostore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// A note records that a user's transaction has acknowledged an event. tx_acked.go inserts notes, and this file reads
// and deletes them. What happens to a committed note depends on the state of its event:
//
//	event                       note
//	leased                      finishes the event on the next ledger write, and is then deleted (usableNotes)
//	waiting or dead-lettered    stays until the event is leased again
//	finished                    is deleted (removeNeedlessNotes)
//
// A note must not be deleted before its event is finished, or a second transaction could commit for the same event
// (TestTwoHolders). It must be deleted before a replay reopens the event, or the event would be finished without being
// handled (TestReplayAfterNote).

// note is stored in the ledgers collection, so that one command can read a ledger and its notes.
type note struct {
	Sequence int64 `bson:"acked"`
	Token    int64 `bson:"token"` // random; distinguishes this note from one written after a replay
}

// noteID deliberately omits the lease, so that two transactions that acknowledge the same event conflict even if they
// hold different leases.
func noteID(g *group, partition int, sequence int64) string {
	return fmt.Sprintf("%s/%019d", ledgerID(g, partition), sequence)
}

func (g *group) allNotes() []delivery.Range {
	ranges := make([]delivery.Range, g.plan.Partitions)
	for p := range ranges {
		ranges[p] = delivery.Range{Partition: p, To: math.MaxInt64}
	}
	return ranges
}

// selectLedgers returns a filter for the ledgers with these IDs and the notes in these ranges.
func selectLedgers(g *group, ids []string, notes []delivery.Range) bson.D {
	var filters bson.A
	for _, r := range notes {
		from := noteID(g, r.Partition, r.From)
		to := noteID(g, r.Partition, r.To)
		if from == to {
			ids = append(ids, from)
		} else {
			filters = append(filters, bson.D{{Key: "_id", Value: bson.D{{Key: "$gte", Value: from}, {Key: "$lte", Value: to}}}})
		}
	}
	return anyOf(append(filters, withID(ids)))
}

// usableNotes returns the notes of currently leased events, each paired with the current lease. If a note's event is
// waiting or dead-lettered, the transaction committed after losing its lease, and the note is left for the next lease.
func (d *ledgerDocument) usableNotes() (notes []delivery.Note) {
	if len(d.notes) == 0 {
		return nil
	}
	l, err := d.decodeLedger()
	if err != nil { // only Seek gets this far with a damaged ledger
		return nil
	}
	runs := slices.Collect(l.All())
	for _, n := range d.notes {
		i, _ := slices.BinarySearchFunc(runs, n.Sequence, func(r ledger.Run, sequence int64) int { return cmp.Compare(r.To, sequence) })
		isInLedger := i < len(runs) && runs[i].From <= n.Sequence
		if isInLedger && runs[i].State == ledger.Leased {
			notes = append(notes, n.withClaim(runs[i].Claim))
		}
	}
	return notes
}

func (n note) withClaim(claim uint64) delivery.Note {
	return delivery.Note{Ref: ledger.Ref{Sequence: n.Sequence, Claim: claim}, Location: strconv.FormatInt(n.Token, 10)}
}

// findNeedlessNotes returns the notes of finished events, meaning events that are neither open in the ledger, nor in a
// waiting row, nor dead letters. Such notes are rare. They are left behind when a process dies before deleting them, or
// when a transaction commits late.
func (g *groupStorage) findNeedlessNotes(ctx context.Context, d *ledgerDocument) (needless []delivery.Note, err error) {
	if len(d.notes) == 0 {
		return nil, nil
	}
	l, err := d.decodeLedger()
	if err != nil { // only Seek gets this far with a damaged ledger, and it discards all progress
		l = ledger.New(math.MaxInt64)
	}
	u := newLedgerUpdate(d, l)
	for _, n := range d.notes {
		if n.Sequence > l.Cursor() || l.IsOpen(n.Sequence) {
			continue
		}
		event := []store.Range{{From: n.Sequence, To: n.Sequence}}
		open, err := g.findOpen(ctx, u, event[0])
		if err != nil {
			return nil, err
		}
		if err := g.loadDeadLetters(ctx, u, event); err != nil {
			return nil, err
		}
		if len(open) == 0 && len(u.deadIn(event)) == 0 {
			needless = append(needless, n.withClaim(0))
		}
	}
	return needless, nil
}

func (g *groupStorage) removeNeedlessNotes(ctx context.Context, documents []*ledgerDocument) error {
	var rows []delivery.Row
	for _, d := range documents {
		notes, err := g.findNeedlessNotes(ctx, d)
		if err != nil {
			return err
		}
		rows = append(rows, delivery.Row{Partition: d.Partition, Notes: notes})
	}
	return g.removeNotes(ctx, rows)
}

// removeNotes deletes the rows' notes. Their events must already be finished.
func (g *groupStorage) removeNotes(ctx context.Context, rows []delivery.Row) error {
	var ids []string
	var tokens []int64
	for _, r := range rows {
		for _, n := range r.Notes {
			token, _ := strconv.ParseInt(n.Location, 10, 64) // formatted by withClaim, so it always parses
			ids = append(ids, noteID(g.group, r.Partition, n.Sequence))
			tokens = append(tokens, token)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	_, err := g.collections.ledgers.DeleteMany(ctx, append(withID(ids), bson.E{Key: "token", Value: bson.D{{Key: "$in", Value: tokens}}}))
	return g.writeError(ctx, err)
}

// loadForRepair loads ledgers for a replay or seek. It applies and deletes existing notes first, because a leftover
// note would finish its reopened event again. A transaction that commits in the meantime keeps its note, and counts as
// having come after the replay or seek.
func (g *groupStorage) loadForRepair(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	s, err := g.loadAll(ctx, q)
	if err != nil || !slices.ContainsFunc(s.Rows, func(r delivery.Row) bool { return len(r.Notes) > 0 }) {
		return s, err
	}
	err = g.FinishNotes(ctx, g.group.stream.name, g.group.name, q.Partitions)
	if err != nil && !q.Resets { // a seek must succeed even if a ledger is damaged
		return s, err
	}
	s, err = g.loadAll(ctx, q)
	if err != nil {
		return s, err
	}
	for i := range s.Rows {
		s.Rows[i].Notes = nil
	}
	return s, nil
}
