package pgstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file acknowledges events inside the user's transaction, for groups in the [Ledgers] layout.
//
// Changing or locking a ledger would stall the whole partition until the user commits. AckTx therefore inserts a small
// row for each event, a note, which is applied to the ledger later. It then reads the ledger without a lock, and checks
// in Go that the lease still exists. That check only provides an early error, and commitWithNote skips it. The actual
// fencing is done by a trigger at commit; see ledger_notes.go.

// txAck is the parameter of tx_ack.sql.
type txAck struct {
	Stream string     `json:"stream"`
	Group  string     `json:"group"`
	Events []leaseKey `json:"events"`
	// Earlier lists the events that must be finished first; see [store.Settlement].After. They may have notes that
	// their ledgers don't reflect yet.
	Earlier []leaseKey `json:"earlier,omitempty"`
}

// txAcked is the result of tx_ack.sql.
type txAcked struct {
	Repeated []leaseKey `json:"repeated"` // already acknowledged, though the ledger may not show it yet
	Ledgers  []struct {
		Partition int    `json:"partition"`
		Cursor    int64  `json:"cursor"`
		Ledger    []byte `json:"ledger"`
	} `json:"ledgers"`
}

// noteForLedgers inserts acknowledgement notes in the user's transaction, and returns a result per settlement.
func (t *txStore) noteForLedgers(ctx context.Context, r store.SettleRequest) ([]error, error) {
	// The group isn't looked up here, so allow any partition.
	settle := storekit.NewSettle(r, storekit.Group{Partitions: store.MaxPartitions}, time.Time{})
	partitions := settle.Partitions()
	request := txAck{Stream: r.Stream, Group: r.Group}
	for _, partition := range partitions {
		for _, ref := range settle.Refs(partition) {
			request.Events = append(request.Events, leaseKey{partition, ref.Sequence, int64(ref.Claim)})
		}
		for _, ref := range settle.Earlier(partition) {
			request.Earlier = append(request.Earlier, leaseKey{partition, ref.Sequence, int64(ref.Claim)})
		}
	}
	if len(request.Events) == 0 {
		return settle.Results(), nil
	}
	rows, isNoted, err := t.noteOne(ctx, request)
	if err == nil && !isNoted {
		rows, err = t.noteAll(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	if len(rows) < len(partitions) {
		return nil, storekit.ErrNoGroup
	}
	for _, row := range rows { // apply the acknowledgements to a copy of each ledger, just to get their results
		c, err := delivery.NewChange(row) // decodes the ledger and applies row.Notes
		if err != nil {
			return nil, err
		}
		settle.Apply(row.Partition, c.Ledger, 0)
	}
	return settle.Results(), nil
}

// noteOne is the fast path of noteAll, for a single event that has no note yet and whose group is cached. In any other
// case, it changes nothing and isNoted is false. See BenchmarkTuning/ack_tx.
func (t *txStore) noteOne(ctx context.Context, request txAck) (rows []delivery.Row, isNoted bool, err error) {
	const cursorBytes = 8
	g, ok := t.groups.Load(groupKey{request.Stream, request.Group})
	if !ok || len(request.Events) > 1 {
		return nil, false, nil
	}
	e := request.Events[0]
	var result []byte // the cursor followed by the ledger; see ack_event.sql
	var isEarlierNoted bool
	parameters := []any{g.(*group).id, e.Partition, e.Sequence, e.Claim}
	if len(request.Earlier) == 0 {
		err = t.runQuery(ctx, t.sql("ledger/tx_ack_one"), func(row row) error { return row.Scan(&result) }, parameters...)
	} else {
		parameters = append(parameters, request.Earlier[0].Sequence)
		err = t.runQuery(ctx, t.sql("ledger/tx_ack_after"), func(row row) error { return row.Scan(&isEarlierNoted, &result) }, parameters...)
	}
	if err != nil || result == nil {
		return nil, false, err
	}
	found := delivery.Row{Partition: e.Partition, Cursor: int64(binary.BigEndian.Uint64(result)), Encoded: result[cursorBytes:]}
	if isEarlierNoted {
		found.Notes = notesOf(request.Earlier, e.Partition)
	}
	return []delivery.Row{found}, true, nil
}

// noteAll inserts a note for each event. It returns the events' ledgers, with the notes that already existed.
func (t *txStore) noteAll(ctx context.Context, request txAck) (rows []delivery.Row, err error) {
	var answer txAcked
	var noted []leaseKey
	err = t.runStatement(ctx, "ledger/tx_ack", request, func(row row) error {
		var earlierJSON, answerJSON string
		if err := row.Scan(&earlierJSON, &answerJSON); err != nil {
			return err
		}
		return errors.Join(json.Unmarshal([]byte(earlierJSON), &noted), json.Unmarshal([]byte(answerJSON), &answer))
	})
	noted = append(noted, answer.Repeated...)
	for _, l := range answer.Ledgers {
		rows = append(rows, delivery.Row{Partition: l.Partition, Cursor: l.Cursor, Encoded: l.Ledger, Notes: notesOf(noted, l.Partition)})
	}
	return rows, err
}

func notesOf(leases []leaseKey, partition int) (notes []delivery.Note) {
	for _, l := range leases {
		if l.Partition == partition {
			notes = append(notes, delivery.Note{Ref: ledger.Ref{Sequence: l.Sequence, Claim: uint64(l.Claim)}})
		}
	}
	return notes
}

// commitWithNote returns the SQL with which HandlePgxTx inserts a note and commits. A nonzero after is the sequence of
// an event that must be finished first.
func (p *pgStore) commitWithNote(g *group, key leaseKey, after int64) string {
	const unchecked = -2      // tells the trigger check_acked that the lease hasn't been checked yet
	g.listsLeases.Store(true) // speeds up the trigger's check; see listLeases
	event := fmt.Sprintf("%d, %d, %d", g.id, key.Partition, key.Sequence)
	claim := strconv.FormatInt(key.Claim, 10)
	// If the earlier event is unfinished, use fencing token 0, which matches no lease and so fails the commit.
	if after != 0 {
		claim = fmt.Sprintf("CASE WHEN %s(%s, %s, %d) THEN 0 ELSE %[3]s END", p.names.quoteName("is_early"), event, claim, after)
	}
	return fmt.Sprintf("%s (%s, %s, %d); COMMIT", p.sql("ledger/tx_ack_unchecked"), event, claim, unchecked)
}
