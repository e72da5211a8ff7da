package pgstore

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Across a network, the number of round trips decides how fast a call is. So the store queues all statements of a call
// in a batch, including BEGIN and COMMIT, and sends them at once. roundTrip does that. runTransaction is for the few
// calls that must read before they can decide what to write, and takes two. Both begin again after a deadlock or a
// serialization failure. A call that needs another shape uses withRetries, and must itself apply storeError.

// connSource is your pool: one of pgx, or one of database/sql.
type connSource interface {
	// withConn lends a connection to run. It returns the error of run, or one of package rheo.
	withConn(ctx context.Context, run func(*pgx.Conn) error) error
	// borrow takes a connection for several calls. Its error is one of package rheo.
	borrow(ctx context.Context) (borrowedConn, error)
	describe() storeparts.Pool
	readUsage() storeparts.PoolUsage
	// connect opens a connection with the settings of the pool, which does not belong to it.
	connect(ctx context.Context) (*pgx.Conn, error)
	// closeAside closes a connection that does not belong to the pool. Closing the store waits for it.
	closeAside(conn *pgx.Conn)
}

// borrowedConn is a connection of your pool.
type borrowedConn interface {
	use(run func(*pgx.Conn) error) error
	// giveBack gets the error of the last use. If the connection is of no more use then, the pool closes it.
	giveBack(ctx context.Context, failure error)
}

// borrowFor is withConn for a source that keeps no connection.
func borrowFor(ctx context.Context, source connSource, run func(*pgx.Conn) error) error {
	conn, err := source.borrow(ctx)
	if err != nil {
		return err
	}
	err = conn.use(run)
	conn.giveBack(ctx, err)
	return err
}

// poolConn runs statements on connections of your pool.
type poolConn struct {
	connSource
	transactionSettings string // sql/transaction_begin.sql
	// changesEscapes is true if the last connection did not use UTF8; see checkEncoding.
	changesEscapes atomic.Bool
}

// maxTries limits how often a transaction runs again after a deadlock or a serialization failure.
const maxTries = 20

// roundTrip sends the statements that queue adds to the batch, in one round trip. The functions of the queued statements receive the
// results. It may call queue several times. The statements are one transaction, unless queue adds COMMIT AND CHAIN.
// A retry then also repeats the part that has committed.
func (c *poolConn) roundTrip(ctx context.Context, i intent, queue func(*pgx.Batch)) error {
	return c.withRetries(ctx, func(conn *pgx.Conn) (bool, error) { return sendTransaction(ctx, conn, i, queue) })
}

// sendTransaction sends the statements that queue adds, between BEGIN and COMMIT.
func sendTransaction(ctx context.Context, conn *pgx.Conn, i intent, queue func(*pgx.Batch)) (again bool, err error) {
	defer rollback(ctx, conn)
	batch := new(pgx.Batch)
	batch.Queue(beginStatement)
	queue(batch)
	return commitBatch(ctx, conn, batch, i)
}

// beginStatement overrides the default level of the database. At other levels, a statement that has waited for a row would fail.
const beginStatement = "BEGIN ISOLATION LEVEL READ COMMITTED"

// commitBatch sends the last statements of a transaction, and its commit.
func commitBatch(ctx context.Context, conn *pgx.Conn, batch *pgx.Batch, i intent) (again bool, err error) {
	batch.Queue("COMMIT")
	err = conn.SendBatch(ctx, batch).Close()
	if err == nil && i == writing {
		// Your pool may send a cancel request when ctx ends. Then the server stops waiting for its standby, and reports success.
		err = ctx.Err()
	}
	return canRetry(err), storeError(ctx, err, i)
}

// runTransaction makes two round trips in one transaction. The statements that read adds lock and read, and those that write adds write. Write may
// read more with send. If it returns an error, nothing changes. It may call both several times.
//
// It commits even if there is nothing to write. The locked rows may show a change that no standby has yet, and the commit waits for that.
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

// txSettings says how the server runs the remaining statements of a transaction.
type txSettings struct {
	commitsAsync     bool // the commit does not wait for the disk
	usesGenericPlans bool // the server does not plan each call anew
}

// queueSettings queues a statement that applies the settings, and turns off sequential scans and JIT compilation.
func (p *pgStore) queueSettings(batch *pgx.Batch, s txSettings) {
	batch.Queue(p.sql("settings"), s.commitsAsync, s.usesGenericPlans)
}

// sender makes one round trip that commits no change. It may write only inside an open transaction.
type sender func(ctx context.Context, queue func(*pgx.Batch)) error

// sendOn returns a sender for the transaction of a connection. After an error, again says whether the transaction may begin again.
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

// rollback ends the transaction if it is still open. If that fails, the pool closes the connection.
func rollback(ctx context.Context, conn *pgx.Conn) {
	if !conn.IsClosed() && conn.PgConn().TxStatus() != 'I' {
		_, _ = conn.Exec(ctx, "ROLLBACK")
	}
}

// scanRow returns a function that reads a row into the targets and sets found. If there is no row, found is false.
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

// noteInserted returns a function that notes whether a statement has inserted rows.
func noteInserted(hasInserted *bool) func(pgconn.CommandTag) error {
	return func(tag pgconn.CommandTag) error {
		*hasInserted = tag.RowsAffected() > 0
		return nil
	}
}

// readNumbers returns a function that reads rows of a partition and a number.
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

func (p *pgStore) sendRead(ctx context.Context, queue func(*pgx.Batch)) error {
	return p.pool.roundTrip(ctx, reading, queue)
}

// Confirm implements [store.Confirmer].
func (p *pgStore) Confirm(ctx context.Context, stream string) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	return p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) { batch.Queue(p.sql("confirm"), stream) })
}
