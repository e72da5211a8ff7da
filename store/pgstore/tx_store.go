package pgstore

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// txStore is a store whose calls run in the user's transaction. Its own methods (also in tx_append.go and schedule.go)
// never wait for another connection, because the transaction may hold the pool's last one. The methods promoted from
// pgStore would run outside the transaction, so Rheo never calls them.
type txStore struct {
	*pgStore
	querier querier
}

// runStatement runs sql/NAME.sql with the request, encoded as JSON, as its only parameter.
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

// txError is like storeError, for errors in the user's transaction.
func (t *txStore) txError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, pgx.ErrTxClosed) || errors.Is(err, sql.ErrTxDone) {
		return fmt.Errorf("%w: the transaction has ended: %w", rheo.ErrInvalid, err)
	}
	var server interface{ SQLState() string }
	if errors.As(err, &server) { // works for any driver
		if server.SQLState() == codeNoTable && t.names.schema == "" {
			err = fmt.Errorf("%w; if your transaction has its own search_path, name the schema in Options.Prefix, as in %q", err, "public."+t.names.prefix)
		}
		return serverError(err, &pgconn.PgError{Code: server.SQLState()})
	}
	return storeError(ctx, err, reading) // nothing takes effect until the user commits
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

// Settle implements [rheo.Store] for [rheo.AckTx]. It supports only acknowledgements.
func (t *txStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Outcome != store.Acknowledge }) {
		return nil, fmt.Errorf("%w: a transaction can only acknowledge events", rheo.ErrUnsupported)
	}
	known, isKnown := t.groups.Load(groupKey{r.Stream, r.Group})
	if !isKnown || known.(*group).rows != nil {
		results, inRows, err := t.noteInRows(ctx, r)
		if err != nil {
			return nil, err
		}
		if inRows {
			return results, nil
		}
	}
	return t.noteForLedgers(ctx, r)
}
