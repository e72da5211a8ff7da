package pgstore

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

// The payload index is optional, so it may be added when the events table is already large. An ordinary CREATE INDEX
// would then block all appends for minutes. CREATE INDEX CONCURRENTLY avoids that, but it can't run in a transaction,
// and leaves an invalid index behind if it is interrupted.

// indexState is the result of payload_index_state.sql.
type indexState string

// The states in which EnsureSchema builds the index.
const (
	indexMissing   indexState = "missing"
	indexAbandoned indexState = "abandoned"
)

func (s indexState) needsBuild() bool { return s == indexMissing || s == indexAbandoned }

func (p *pgStore) readIndexState(ctx context.Context) (state indexState, err error) {
	err = p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		state, err = p.queryIndexState(ctx, conn)
		return false, storeError(ctx, err, reading)
	})
	return state, err
}

func (p *pgStore) queryIndexState(ctx context.Context, q queryRower) (indexState, error) {
	var state string
	err := q.QueryRow(ctx, p.sql("payload_index_state"), p.names.quoteName("events_payload"), p.names.quoteName("events")).Scan(&state)
	return indexState(state), err
}

// ensurePayloadIndex builds the index if the options ask for it, without blocking appends.
func (p *pgStore) ensurePayloadIndex(ctx context.Context) error {
	if !p.options.PayloadIndex {
		return nil
	}
	state, err := p.readIndexState(ctx)
	if err != nil || !state.needsBuild() {
		return err
	}
	conn, err := p.pool.connect(ctx) // the pool's only connection may be needed to hold the schema lock
	if err != nil {
		return storeError(ctx, err, reading)
	}
	defer p.pool.closeDetached(conn)
	return p.withSchemaLock(ctx, func(tx pgx.Tx) error {
		state, err := p.queryIndexState(ctx, conn)
		if err != nil || !state.needsBuild() {
			return err
		}
		// This statement also releases the previous statement's snapshot, which the build would otherwise wait for
		// forever.
		if err := tx.Conn().PgConn().Exec(ctx, "SET LOCAL idle_in_transaction_session_timeout = 0").Close(); err != nil {
			return err
		}
		return p.buildPayloadIndex(ctx, conn)
	})
}

func (p *pgStore) buildPayloadIndex(ctx context.Context, conn *pgx.Conn) error {
	p.logger().WarnContext(ctx, "building the payload index; appends continue, but this waits until older transactions have ended")
	_, err := conn.Exec(ctx, p.names.fillNames("DROP INDEX CONCURRENTLY IF EXISTS {events_payload}"))
	if err == nil {
		_, err = conn.Exec(ctx, p.sql("payload_index_concurrently"))
	}
	if hasCode(err, codeFeatureNotSupported) {
		return fmt.Errorf("%w: cannot build the payload index without stopping appends; create it yourself, as docs/reference/postgres.md says: %w",
			rheo.ErrRefused, err)
	}
	return err
}
