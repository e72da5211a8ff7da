package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file runs appends in the user's transaction, and tx_ack.go runs acknowledgements. An append only stages its
// events in the pending table, so it locks no partition. tx_sequence.go moves them into the log after the commit.

// SQLTx adapts a transaction on the store's database for use with [rheo.Stream.AppendTx] and [rheo.AckTx]. If you
// have a [rheo.Transactor], prefer its Tx method, which does the same on every SQL store.
//
//	mysqlstore.SQLTx(tx)                    // *sql.Tx, sqlx, sqlc
//	mysqlstore.SQLTx(tx.Statement.ConnPool) // GORM
//	mysqlstore.SQLTx(tx.Tx)                 // bun
//
// Appended events are assigned sequence numbers after the commit, so your transaction does not block others unless
// it is SERIALIZABLE. If concurrent transactions append the same ID, only one event is stored, and Rheo logs a
// warning if the dropped event had a different key, type or payload. Like any INSERT, AppendTx changes the result
// of LAST_INSERT_ID().
//
// Call AckTx last, because it blocks any replay, seek or erasure of its events until you commit.
//
// Roll back if a call returns [rheo.ErrUnavailable] or [rheo.ErrRefused]. After a deadlock, MySQL has already
// aborted your transaction and would autocommit every later statement, so Rheo's calls fail with ErrUnavailable.
func SQLTx(tx SQLExecutor) rheo.Tx { return sqlTx{tx: tx} }

// SQLExecutor runs statements in your transaction. The value must also have a Commit method, so that you cannot
// pass a connection pool by mistake.
type SQLExecutor interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

type sqlTx struct{ tx SQLExecutor }

// spareBytesInTx leaves room for the longer statement that moves an event to the log.
const spareBytesInTx = 256 << 10

// Bind implements [rheo.Tx].
func (t sqlTx) Bind(s rheo.Store) (rheo.Store, error) {
	own, ok := s.(*Store)
	if !ok {
		return nil, fmt.Errorf("%w: a MySQL transaction needs a store from package mysqlstore, not %T", rheo.ErrUnsupported, s)
	}
	if err := storeparts.CheckSQLTx(t.tx); err != nil {
		return nil, err
	}
	// A wrapper may prepare and cache every distinct SQL text, as GORM does with PrepareStmt, so all values must be
	// passed as parameters unless this is a plain *sql.Tx.
	_, isPlain := t.tx.(*sql.Tx)
	q := &session{store: own.mysql, conn: t.tx, inTransaction: true, isUsersTx: true, usesParameters: !isPlain, spareBytes: spareBytesInTx}
	if isPlain {
		q.tag = newTag()
	}
	return &txStore{own.mysql, q}, nil
}

// BindSQL implements [storeparts.SQLBinder].
func (m *mysqlStore) BindSQL(tx rheo.SQLExecutor) (rheo.Store, error) {
	return SQLTx(tx).Bind(&Store{mysql: m})
}

// txStore is the store bound to a user's transaction. Only its own methods run in that transaction, not the embedded
// ones. They never borrow from the pool, because the transaction may hold its last connection, and they never fill a
// cache, because the transaction may see an old snapshot or roll back.
type txStore struct {
	*mysqlStore
	tx *session
}

// Streams implements [rheo.Store]. It returns only what an append needs.
func (t *txStore) Streams(ctx context.Context, names ...string) (infos []rheo.StreamInfo, err error) {
	for _, name := range names {
		row, err := t.tx.readStreamRow(ctx, name)
		if err == nil {
			infos = append(infos, rheo.StreamInfo{Name: name, Config: row.config.StreamConfig})
		} else if !errors.Is(err, storeparts.ErrNoStream) {
			return nil, err
		}
	}
	return infos, nil
}

func (t *txStore) readStreamInTx(ctx context.Context, name string) (*stream, error) {
	row, err := t.tx.readStreamRow(ctx, name)
	return &stream{id: row.id, name: name, partitions: row.config.Partitions}, err
}

// Append implements [rheo.Store]. It locks only the rows that it inserts, so transactions don't wait for each other.
func (t *txStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	if len(r.Expected) > 0 {
		return nil, 0, fmt.Errorf("%w: an append in your transaction cannot expect a sequence, because events get theirs after the commit",
			rheo.ErrUnsupported)
	}
	if err := t.checkOpen(ctx); err != nil {
		return nil, 0, err
	}
	s, err := t.readStreamInTx(ctx, r.Stream)
	if err != nil {
		return nil, 0, err
	}
	stored = slices.Clone(events)
	staged := pointersTo(stored)
	for _, e := range staged {
		e.Sequence = 0
	}
	if err := storeparts.CheckPartitions(r.Partitions, s.partitions); err != nil {
		return nil, 0, err
	}
	if !r.NewIDs {
		known, err := s.readByID(ctx, t.tx, "events-and-staged-by-id", staged)
		if err != nil {
			return nil, 0, err
		}
		if _, _, err := known.addNew(staged); err != nil {
			return nil, 0, err
		}
	}
	// Stage duplicates too; they are dropped on the way to the log. If the transaction wrote nothing, its commit
	// wouldn't wait for a replica that still lacks the original event.
	if err := s.insertEvents(ctx, t.tx, "insert-staged", staged); err != nil {
		return nil, 0, err
	}
	return stored, 0, nil
}

func (t *txStore) readGroupInTx(ctx context.Context, streamName, name string) (*group, error) {
	s, err := t.readStreamInTx(ctx, streamName)
	if err != nil {
		return nil, err
	}
	row, err := s.readGroupRow(ctx, t.tx, name)
	if err != nil {
		return nil, err
	}
	return t.newGroup(s, name, row), nil
}
