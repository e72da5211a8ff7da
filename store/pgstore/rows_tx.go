package pgstore

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file acknowledges events inside the user's transaction. An acknowledgement deletes the lease's row, so it
// commits or rolls back with the user's writes.
//
// The deletion has to wait until the commit, because its row lock would block takeovers, replays and erasures for as
// long as the transaction is open. There are two ways to delay it:
//
//   - With AckTx, the user commits. AckTx only inserts a row into the noted table, and a deferred trigger deletes the
//     lease (note_acks.sql).
//   - With pgxTransactor, Rheo commits, so it can send the deletion together with COMMIT (commit_event.sql).

// txAck is the parameter of rows/tx_ack.sql.
type txAck struct {
	Stream string       `json:"stream"`
	Group  string       `json:"group"`
	Items  []noteAckRow `json:"items"`
}

// noteAckRow is a lease to acknowledge. After is the sequence of an event that must be finished first, or 0.
type noteAckRow struct {
	leaseKey
	After int64 `json:"after"`
}

// noteAcks records the acknowledgements in the user's transaction, and returns a result per settlement.
func (t *txStore) noteAcks(ctx context.Context, r store.SettleRequest) ([]error, error) {
	// The stream isn't looked up here, so allow any partition below MaxPartitions.
	list := sortLeases(len(r.Settlements), store.MaxPartitions, func(i int) *store.Lease { return &r.Settlements[i].Lease })
	request := txAck{Stream: r.Stream, Group: r.Group, Items: make([]noteAckRow, len(list.items))}
	for i, item := range list.items {
		request.Items[i] = noteAckRow{item.leaseKey, r.Settlements[item.index].After}
	}
	exists := false
	err := t.runStatement(ctx, "rows/tx_ack", request, func(row row) error {
		var key leaseKey
		var problem string
		exists = true
		err := row.Scan(&key.Partition, &key.Sequence, &key.Claim, &problem)
		// The statement returns one row per refused lease, or else one row with a zero key, which list.refuse ignores.
		list.refuse(key, problem)
		return err
	})
	if err != nil {
		return nil, err
	}
	if !exists {
		return nil, storeparts.ErrNoGroup
	}
	return list.settleResults(), nil
}

// formatCommit returns the SQL with which pgxTransactor acknowledges an event and commits. That SQL fails if the
// lease has been lost.
func (g *group) formatCommit(key leaseKey, after int64) string {
	return fmt.Sprintf("SELECT %s(%d, %d, %d, %d, %d); COMMIT", g.names.quoteName("commit_event"), g.id, key.Partition, key.Sequence, key.Claim, after)
}
