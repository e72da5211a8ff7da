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
	"github.com/rheo-go/rheo/internal/dberr"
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
	code := dberr.FindSQLState(err)
	switch {
	case code == "":
		return storeError(ctx, err, reading) // nothing takes effect until the user commits
	case code == codeDenied:
		return fmt.Errorf("%w: the database role lacks a required permission; %s. Don't give a tenant's role access to Rheo's tables, "+
			"because it could then read every tenant's events: %w", rheo.ErrRefused, resetRoleAdvice, err)
	case (code == codeNoTable || code == codeNoFunction) && t.names.schema == "":
		// PostgreSQL ignores the schemas in search_path that the current role may not use.
		err = fmt.Errorf("%w; if your transaction has its own search_path, name the schema in Options.Prefix, as in %q; %s",
			err, "public."+t.names.prefix, resetRoleAdvice)
	}
	return serverError(err, &pgconn.PgError{Code: code})
}

// Rheo doesn't reset the role itself, because it can't know which role the pool normally uses, and because the user's
// deferred triggers could then run with more privileges than the user intended.
const resetRoleAdvice = "if your transaction switches roles, run RESET ROLE before you call Rheo and before your handler returns"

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
	return t.noteAcks(ctx, r)
}
