package pgstore

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Over a network, a call's latency depends on its number of round trips. roundTrip therefore sends all of a call's
// statements in one batch, including BEGIN and COMMIT. The few calls that must read before deciding what to write use
// runTransaction, which takes two round trips. Both retry after a deadlock or a serialization failure. Calls that fit
// neither pattern use withRetries directly, and must apply storeError themselves.

// connSource is the user's pgx or database/sql pool.
type connSource interface {
	// withConn lends a connection to run, and returns either run's error or an error of package rheo.
	withConn(ctx context.Context, run func(*pgx.Conn) error) error
	// borrow checks out a connection for several calls. Its errors are already translated by storeError.
	borrow(ctx context.Context) (borrowedConn, error)
	describe() storeparts.Pool
	readUsage() storeparts.PoolUsage
	// connect opens a connection outside the pool, with the pool's settings.
	connect(ctx context.Context) (*pgx.Conn, error)
	// closeDetached closes a connection that is outside the pool, in the background. Store.Close waits for it.
	closeDetached(conn *pgx.Conn)
}

type borrowedConn interface {
	use(run func(*pgx.Conn) error) error
	// giveBack returns the connection to the pool, which closes it if failure, the error from its last use, shows that
	// it is no longer usable.
	giveBack(ctx context.Context, failure error)
}

// borrowFor implements withConn for a source that doesn't keep connections between calls.
func borrowFor(ctx context.Context, source connSource, run func(*pgx.Conn) error) error {
	conn, err := source.borrow(ctx)
	if err != nil {
		return err
	}
	err = conn.use(run)
	conn.giveBack(ctx, err)
	return err
}

// poolConn runs transactions on the connections of a pool.
type poolConn struct {
	connSource
	transactionSettings string
	// changesEscapes is true if the most recently used connection wasn't in UTF8; see checkEncoding.
	changesEscapes atomic.Bool
}

// maxTries limits the attempts of a transaction that keeps hitting deadlocks or serialization failures.
const maxTries = 20

// roundTrip sends the statements that queue adds to the batch, and passes the results to their callbacks. It calls
// queue again for each retry. The statements form one transaction unless queue adds COMMIT AND CHAIN, in which case a
// retry also repeats the part that has already committed.
func (c *poolConn) roundTrip(ctx context.Context, i intent, queue func(*pgx.Batch)) error {
	return c.withRetries(ctx, func(conn *pgx.Conn) (bool, error) { return sendTransaction(ctx, conn, i, queue) })
}

func sendTransaction(ctx context.Context, conn *pgx.Conn, i intent, queue func(*pgx.Batch)) (again bool, err error) {
	defer rollback(ctx, conn)
	batch := new(pgx.Batch)
	batch.Queue(beginStatement)
	queue(batch)
	return commitBatch(ctx, conn, batch, i)
}

// beginStatement overrides the database's default isolation level, because at stricter levels a statement fails if the
// row that it waited for has changed.
const beginStatement = "BEGIN ISOLATION LEVEL READ COMMITTED"

func commitBatch(ctx context.Context, conn *pgx.Conn, batch *pgx.Batch, i intent) (again bool, err error) {
	batch.Queue("COMMIT")
	err = conn.SendBatch(ctx, batch).Close()
	if err == nil && i == writing {
		// The pool may send a cancel request when ctx is cancelled. The server then stops waiting for its standby but
		// still reports success, so the write may not be durable.
		err = ctx.Err()
	}
	return canRetry(err), storeError(ctx, err, i)
}

// runTransaction runs a transaction in two round trips. The first sends the statements that read queues, which lock and
// read. The second sends those that write queues, and commits. The write function can read more through send, and
// aborts the transaction by returning an error. Both functions are called again for each retry.
//
// The transaction commits even if there is nothing to write, because the locked rows may show a change that no standby
// has yet, and the commit waits for replication.
func (c *poolConn) runTransaction(ctx context.Context, read func(*pgx.Batch), write func(batch *pgx.Batch, send sender) error) error {
	return c.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		defer rollback(ctx, conn)
		send := sendOn(conn, &again)
		err = send(ctx, func(batch *pgx.Batch) {
			batch.Queue(beginStatement)
			batch.Queue(c.transactionSettings)
			read(batch)
		})
		if err != nil {
			return again, err
		}
		batch := new(pgx.Batch)
		if err := write(batch, send); err != nil {
			return again, err
		}
		return commitBatch(ctx, conn, batch, writing)
	})
}

// txSettings are server settings for the rest of a transaction.
type txSettings struct {
	commitsAsync     bool // don't wait for the disk at commit
	usesGenericPlans bool // reuse query plans instead of planning each call
}

// queueSettings applies the settings, and also turns off sequential scans and JIT compilation.
func (p *pgStore) queueSettings(batch *pgx.Batch, s txSettings) {
	batch.Queue(p.sql("settings"), s.commitsAsync, s.usesGenericPlans)
}

// sender makes a round trip that commits nothing. It may write only inside a transaction that is already open.
type sender func(ctx context.Context, queue func(*pgx.Batch)) error

// sendOn returns a sender for conn's open transaction. After an error, *again reports whether to retry the transaction.
func sendOn(conn *pgx.Conn, again *bool) sender {
	return func(ctx context.Context, queue func(*pgx.Batch)) error {
		batch := new(pgx.Batch)
		queue(batch)
		err := conn.SendBatch(ctx, batch).Close()
		*again = canRetry(err)
		return storeError(ctx, err, reading)
	}
}

func (c *poolConn) withRetries(ctx context.Context, run func(*pgx.Conn) (again bool, err error)) error {
	for try := 1; ; try++ {
		var again bool
		err := c.withConn(ctx, func(conn *pgx.Conn) (err error) {
			encoding := conn.PgConn().ParameterStatus("client_encoding")
			c.changesEscapes.Store(encoding != "UTF8" && encoding != "")
			again, err = run(conn)
			return err
		})
		if !again || try == maxTries {
			return err
		}
	}
}

// rollback ends the transaction if it is still open. Errors can be ignored, because the pool then closes the
// connection.
func rollback(ctx context.Context, conn *pgx.Conn) {
	if !conn.IsClosed() && conn.PgConn().TxStatus() != 'I' {
		_, _ = conn.Exec(ctx, "ROLLBACK")
	}
}

// scanRow returns a callback that scans a row into targets. A missing row leaves *found false, and is not an error.
func scanRow(found *bool, targets ...any) func(pgx.Row) error {
	*found = false
	return func(row pgx.Row) error {
		err := row.Scan(targets...)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		*found = err == nil
		return err
	}
}

func noteInserted(hasInserted *bool) func(pgconn.CommandTag) error {
	return func(tag pgconn.CommandTag) error {
		*hasInserted = tag.RowsAffected() > 0
		return nil
	}
}

// readNumbers returns a callback that collects (partition, number) rows.
func readNumbers(into map[int32]int64) func(pgx.Rows) error {
	clear(into)
	return func(rows pgx.Rows) error {
		var partition int32
		var number int64
		_, err := pgx.ForEachRow(rows, []any{&partition, &number}, func() error {
			into[partition] = number
			return nil
		})
		return err
	}
}

// Confirm implements [store.Confirmer].
func (p *pgStore) Confirm(ctx context.Context, stream string) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	return p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { batch.Queue(p.sql("confirm"), stream) })
}
