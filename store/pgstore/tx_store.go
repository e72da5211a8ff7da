package pgstore

import (
	"context"
	"database/sql"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file has the store that runs in your transaction, and its acknowledgement. AckTx does not change the ledger,
// which would lock it until your commit. It inserts a note, reads the ledger without a lock, and checks in Go that the
// lease is still there. tx_acked.go says what becomes of the note.

// txStore is the store with its Streams, Append and Settle in your transaction. Rheo calls no other method of it. It uses no other
// connection, because your transaction may have the last one of the pool.
type txStore struct {
	*pgStore
	querier querier
}

// runStatement runs the statement in the file sql/NAME.sql. Its parameter is the request as JSON.
func (t *txStore) runStatement(ctx context.Context, name string, request any, scan func(row) error) error {
	parameter, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("%w: %w", rheo.ErrInvalid, err)
	}
	return t.runQuery(ctx, t.sql(name), scan, string(parameter))
}

func (t *txStore) runQuery(ctx context.Context, statement string, scan func(row) error, parameters ...any) error {
	if err := t.begin(ctx); err != nil {
		return err
	}
	return t.txError(ctx, t.querier.query(ctx, statement, parameters, scan))
}

// txError turns an error of your transaction into one of package rheo.
func (t *txStore) txError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, pgx.ErrTxClosed) || errors.Is(err, sql.ErrTxDone) {
		return fmt.Errorf("%w: the transaction has ended: %w", rheo.ErrInvalid, err)
	}
	var server interface{ SQLState() string }
	if errors.As(err, &server) { // from any driver
		if server.SQLState() == codeNoTable && t.names.schema == "" {
			err = fmt.Errorf("%w; if your transaction has its own search_path, name the schema in Options.Prefix, as in %q", err, "public."+t.names.prefix)
		}
		return serverError(err, &pgconn.PgError{Code: server.SQLState()})
	}
	return storeError(ctx, err, reading) // nothing changes before your commit
}

// Streams implements [rheo.Store].
func (t *txStore) Streams(ctx context.Context, names ...string) (infos []rheo.StreamInfo, err error) {
	err = t.runStatement(ctx, "tx_streams", names, func(row row) error {
		var info rheo.StreamInfo
		if err := row.Scan(&info.Name, &info.Config.Partitions); err != nil {
			return err
		}
		infos = append(infos, info)
		return nil
	})
	return infos, err
}

// txAck is the parameter of tx_ack.sql.
type txAck struct {
	Stream string    `json:"stream"`
	Group  string    `json:"group"`
	Events []txLease `json:"events"`
	// Earlier has the events that must be finished first; see [store.Settlement].After. Their ledgers may not know their notes yet.
	Earlier []txLease `json:"earlier,omitempty"`
}

// txLease is the lease of an event.
type txLease struct {
	Partition int   `json:"partition"`
	Sequence  int64 `json:"sequence"`
	Claim     int64 `json:"claim"`
}

// txAcked is the result of tx_ack.sql.
type txAcked struct {
	Repeated []txLease `json:"repeated"` // were acknowledged before, and perhaps their ledgers do not say so yet
	Ledgers  []struct {
		Partition int    `json:"partition"`
		Cursor    int64  `json:"cursor"`
		Ledger    []byte `json:"ledger"`
	} `json:"ledgers"`
}

// Settle implements [rheo.Store]. It only acknowledges, as [rheo.AckTx] needs it. It does not change the ledgers; see tx_acked.go.
func (t *txStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Outcome != store.Acknowledge }) {
		return nil, fmt.Errorf("%w: a transaction can only acknowledge events", rheo.ErrUnsupported)
	}
	settle := storekit.NewSettle(r, storekit.Group{Partitions: store.MaxPartitions}, time.Time{})
	partitions := settle.Partitions()
	request := txAck{Stream: r.Stream, Group: r.Group}
	for _, partition := range partitions {
		for _, ref := range settle.Refs(partition) {
			request.Events = append(request.Events, txLease{partition, ref.Sequence, int64(ref.Claim)})
		}
		for _, ref := range settle.Earlier(partition) {
			request.Earlier = append(request.Earlier, txLease{partition, ref.Sequence, int64(ref.Claim)})
		}
	}
	if len(request.Events) == 0 {
		return settle.Results(), nil
	}
	rows, err := t.noteOne(ctx, request)
	if err == nil && rows == nil {
		rows, err = t.noteAll(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	if len(rows) < len(partitions) {
		return nil, storekit.ErrNoGroup
	}
	for _, row := range rows {
		c, err := delivery.NewChange(row)
		if err != nil {
			return nil, err
		}
		settle.Apply(row.Partition, c.Ledger, 0)
	}
	return settle.Results(), nil
}

// noteOne is like noteAll for a single event of a group that this process knows. In any other case it notes nothing, and returns nil.
func (t *txStore) noteOne(ctx context.Context, request txAck) (rows []delivery.Row, err error) {
	g, ok := t.groups.Load(groupKey{request.Stream, request.Group})
	if !ok || len(request.Events) > 1 {
		return nil, nil
	}
	e := request.Events[0]
	var result []byte
	var isEarlierNoted bool
	parameters := []any{g.(*group).id, e.Partition, e.Sequence, e.Claim}
	if len(request.Earlier) == 0 {
		err = t.runQuery(ctx, t.sql("tx_ack_one"), func(row row) error { return row.Scan(&result) }, parameters...)
	} else {
		parameters = append(parameters, request.Earlier[0].Sequence)
		err = t.runQuery(ctx, t.sql("tx_ack_after"), func(row row) error { return row.Scan(&isEarlierNoted, &result) }, parameters...)
	}
	if err != nil || result == nil {
		return nil, err
	}
	found := delivery.Row{Partition: e.Partition, Cursor: int64(binary.BigEndian.Uint64(result)), Encoded: result[8:]}
	if isEarlierNoted {
		found.Notes = notesOf(request.Earlier, e.Partition)
	}
	return []delivery.Row{found}, nil
}

// noteAll notes that the transaction acknowledges the events. It returns their ledgers, with the notes that were there before.
func (t *txStore) noteAll(ctx context.Context, request txAck) (rows []delivery.Row, err error) {
	var answer txAcked
	var noted []txLease
	err = t.runStatement(ctx, "tx_ack", request, func(row row) error {
		var earlier, text string
		if err := row.Scan(&earlier, &text); err != nil {
			return err
		}
		return errors.Join(json.Unmarshal([]byte(earlier), &noted), json.Unmarshal([]byte(text), &answer))
	})
	noted = append(noted, answer.Repeated...)
	for _, l := range answer.Ledgers {
		rows = append(rows, delivery.Row{Partition: l.Partition, Cursor: l.Cursor, Encoded: l.Ledger, Notes: notesOf(noted, l.Partition)})
	}
	return rows, err
}

func notesOf(leases []txLease, partition int) (notes []delivery.Note) {
	for _, l := range leases {
		if l.Partition == partition {
			notes = append(notes, delivery.Note{Ref: ledger.Ref{Sequence: l.Sequence, Claim: uint64(l.Claim)}})
		}
	}
	return notes
}
