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

// This file acknowledges events inside your transaction, for a group in ledgers.
//
// It must not change or lock a ledger, which would stop the whole partition until your commit. So AckTx inserts a note
// for each event, which the ledger takes in later. Then it reads the ledger without a lock, and checks in Go that the
// lease is still there. That check only gives an early error, and commitWithNote skips it. A trigger does the fencing,
// at the commit; ledger_notes.go has the protocol.

// txAck is the parameter of tx_ack.sql.
type txAck struct {
	Stream string     `json:"stream"`
	Group  string     `json:"group"`
	Events []leaseKey `json:"events"`
	// Earlier has the events that must be finished first; see [store.Settlement].After. Their ledgers may not know their notes yet.
	Earlier []leaseKey `json:"earlier,omitempty"`
}

// txAcked is the result of tx_ack.sql.
type txAcked struct {
	Repeated []leaseKey `json:"repeated"` // were acknowledged before, and perhaps their ledgers do not say so yet
	Ledgers  []struct {
		Partition int    `json:"partition"`
		Cursor    int64  `json:"cursor"`
		Ledger    []byte `json:"ledger"`
	} `json:"ledgers"`
}

// noteForLedgers notes acknowledgements in your transaction. It returns a result for each settlement.
func (t *txStore) noteForLedgers(ctx context.Context, r store.SettleRequest) ([]error, error) {
	settle := storekit.NewSettle(r, storekit.Group{Partitions: store.MaxPartitions}, time.Time{}) // the group is not read, so allow any partition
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
	for _, row := range rows { // try the acknowledgements on a copy of each ledger, only to get their results
		c, err := delivery.NewChange(row) // decodes the ledger, and finishes the events of row.Notes in it
		if err != nil {
			return nil, err
		}
		settle.Apply(row.Partition, c.Ledger, 0)
	}
	return settle.Results(), nil
}

// noteOne is a faster noteAll for the usual case: a single event without a note, in a group that this process knows. Otherwise it changes nothing.
// BenchmarkTuning/ack_tx needs it.
func (t *txStore) noteOne(ctx context.Context, request txAck) (rows []delivery.Row, isNoted bool, err error) {
	const cursorBytes = 8
	g, ok := t.groups.Load(groupKey{request.Stream, request.Group})
	if !ok || len(request.Events) > 1 {
		return nil, false, nil
	}
	e := request.Events[0]
	var result []byte // the cursor, and then the ledger; see ack_event.sql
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

// noteAll notes that the transaction acknowledges the events. It returns their ledgers, with the notes that were there before.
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

// commitWithNote returns the statements with which HandlePgxTx notes an event and commits. After is an event that must be finished first, or 0.
func (p *pgStore) commitWithNote(g *group, key leaseKey, after int64) string {
	const unchecked = -2      // tells the trigger that nobody has checked the lease yet; see check_acked.sql
	g.listsLeases.Store(true) // from now on, writes of this process make that check fast; see listLeases
	event := fmt.Sprintf("%d, %d, %d", g.id, key.Partition, key.Sequence)
	claim := strconv.FormatInt(key.Claim, 10)
	if after != 0 { // no lease has the claim 0, so the commit of an early event fails
		claim = fmt.Sprintf("CASE WHEN %s(%s, %s, %d) THEN 0 ELSE %[3]s END", p.names.quoteName("is_early"), event, claim, after)
	}
	return fmt.Sprintf("%s (%s, %s, %d); COMMIT", p.sql("ledger/tx_ack_unchecked"), event, claim, unchecked)
}
