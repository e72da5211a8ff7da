package pgstore

import (
	"context"
	"database/sql"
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
	}
	if len(request.Events) == 0 {
		return settle.Results(), nil
	}
	var answer txAcked
	err := t.runStatement(ctx, "tx_ack", request, func(row row) error {
		var text string
		if err := row.Scan(&text); err != nil {
			return err
		}
		return json.Unmarshal([]byte(text), &answer)
	})
	if err != nil {
		return nil, err
	}
	if len(answer.Ledgers) < len(partitions) {
		return nil, storekit.ErrNoGroup
	}
	for _, found := range answer.Ledgers {
		c, err := delivery.NewChange(delivery.Row{
			Partition: found.Partition, Cursor: found.Cursor, Encoded: found.Ledger, Notes: notesOf(answer.Repeated, found.Partition),
		})
		if err != nil {
			return nil, err
		}
		settle.Apply(found.Partition, c.Ledger, 0)
	}
	return settle.Results(), nil
}

func notesOf(leases []txLease, partition int) (notes []delivery.Note) {
	for _, l := range leases {
		if l.Partition == partition {
			notes = append(notes, delivery.Note{Ref: ledger.Ref{Sequence: l.Sequence, Claim: uint64(l.Claim)}})
		}
	}
	return notes
}
