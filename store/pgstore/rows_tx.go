package pgstore

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file acknowledges events inside your transaction, for a group in rows. The acknowledgement deletes the row of
// the lease, so it commits or rolls back with your writes.
//
// The deletion must wait until the commit, or its row lock would block expiry, a replay or an erasure while your transaction is open. There are two ways:
//
//   - With AckTx, you commit. It only inserts a note (a row in the table noted), and a deferred trigger deletes the lease.
//   - HandlePgxTx wraps your handler and commits for you. So it needs no note, and sends the deletion together with COMMIT.
//
// The SQL is in note_acks.sql and commit_event.sql in sql/functions/rows.

// rowsAck is the parameter of rows/tx_ack.sql.
type rowsAck struct {
	Stream string       `json:"stream"`
	Group  string       `json:"group"`
	Items  []noteAckRow `json:"items"`
}

// noteAckRow is a lease to acknowledge. After is the sequence of an event that must be finished first, or 0.
type noteAckRow struct {
	leaseKey
	After int64 `json:"after"`
}

// noteInRows notes acknowledgements in your transaction. Results has nil or an error for each. If the group has
// ledgers, it notes nothing, and inRows is false.
func (t *txStore) noteInRows(ctx context.Context, r store.SettleRequest) (results []error, inRows bool, err error) {
	// The stream is not looked up here, so any partition below MaxPartitions passes.
	list := sortLeases(len(r.Settlements), store.MaxPartitions, func(i int) *store.Lease { return &r.Settlements[i].Lease })
	request := rowsAck{Stream: r.Stream, Group: r.Group, Items: make([]noteAckRow, len(list.items))}
	for i, item := range list.items {
		request.Items[i] = noteAckRow{item.leaseKey, r.Settlements[item.index].After}
	}
	exists := false
	err = t.runStatement(ctx, "rows/tx_ack", request, func(row row) error {
		var key leaseKey
		var problem string
		exists = true
		err := row.Scan(&inRows, &key.Partition, &key.Sequence, &key.Claim, &problem)
		list.refuse(key, problem) // a row for each refused lease; if there is none, one row with a zero key, which refuse ignores
		return err
	})
	if err == nil && !exists {
		err = storekit.ErrNoGroup
	}
	return list.settleResults(), inRows, err
}

// commitStatements returns the SQL with which HandlePgxTx acknowledges an event and commits. It fails if the lease is lost.
func (g *rowsGroup) commitStatements(key leaseKey, after int64) string {
	return fmt.Sprintf("SELECT %s(%d, %d, %d, %d, %d); COMMIT", g.names.quoteName("commit_event"), g.group.id, key.Partition, key.Sequence, key.Claim, after)
}
