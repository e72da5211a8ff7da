package pgstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/timing"
)

// A statement that is waiting for a table lock blocks all later statements on that table. While pg_dump is reading
// rheo_pending, for example, a waiting ALTER TABLE would stall every AppendTx until the dump ends.
//
// A schema change therefore waits less than a second at a time (schema_locks.go). It then releases its table locks and
// watches the transactions that are in its way. It keeps the schema's advisory lock meanwhile, so that twenty starting
// processes don't each make an attempt in turn.

const (
	// lockPatience is the longest wait for a lock that blocks others. It is below the default deadlock_timeout.
	lockPatience = 800 * time.Millisecond
	// maxLockWait is how long to wait before retrying even though the same transactions are still open, since they may
	// not be what blocked the attempt.
	maxLockWait = 30 * time.Second
)

// schemaPlan returns the SQL steps of a schema change. It runs under the schema lock, and must check that they are
// still needed, because another process may have applied them in the meantime.
type schemaPlan func(ctx context.Context, tx pgx.Tx) (steps []string, err error)

// changeSchema runs each plan in its own transaction. If a plan can't get its locks, it starts over with the first.
// The relations are the quoted names of the tables and views that the plans may lock.
func (p *pgStore) changeSchema(ctx context.Context, relations []string, plans ...schemaPlan) error {
	for remaining := plans; len(remaining) > 0; {
		var isDone bool
		err := p.withSchemaLock(ctx, func(tx pgx.Tx) (err error) {
			isDone, err = p.attemptPlan(ctx, tx, relations, remaining[0])
			return err
		})
		switch {
		case err != nil:
			return err
		case isDone:
			remaining = remaining[1:]
		default:
			remaining = plans
		}
	}
	return nil
}

// attemptPlan runs a plan's steps. If they can't get their locks, it waits until another attempt is worthwhile and
// returns false.
func (p *pgStore) attemptPlan(ctx context.Context, tx pgx.Tx, relations []string, plan schemaPlan) (isDone bool, err error) {
	steps, err := plan(ctx, tx)
	if err != nil || len(steps) == 0 {
		return err == nil, err
	}
	if _, err := tx.Exec(ctx, p.sql("schema_change_begin"), p.names.quoteName("streams")); err != nil {
		return false, err
	}
	holders, err := p.readLockHolders(ctx, tx, relations)
	if err != nil {
		return false, err
	}
	err = pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error { return runSteps(ctx, savepoint, steps) })
	if !hasCode(err, codeLockNotAvailable, codeDeadlock) {
		return err == nil, err
	}
	return false, p.waitForLockHolders(ctx, tx, relations, holders)
}

func runSteps(ctx context.Context, tx pgx.Tx, steps []string) error {
	for _, step := range steps {
		sql := fmt.Sprintf("SET LOCAL lock_timeout = %d;\n%s", lockPatience.Milliseconds(), step)
		if err := tx.Conn().PgConn().Exec(ctx, sql).Close(); err != nil {
			return err
		}
	}
	return nil
}

var errSchemaBusy = errors.New("another process is changing the schema")

// withSchemaLock calls run in a transaction, while no other process can change the schema. It polls for the lock,
// because a blocked statement would hold a snapshot that CREATE INDEX CONCURRENTLY has to wait for.
func (p *pgStore) withSchemaLock(ctx context.Context, run func(pgx.Tx) error) error {
	const interval = 100 * time.Millisecond
	const triesBetweenLogs = 100
	runLocked := func(tx pgx.Tx) error {
		if err := p.tryLockSchema(ctx, tx); err != nil {
			return err
		}
		return run(tx)
	}
	for try := 1; ; try++ {
		err := p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
			err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, runLocked)
			if errors.Is(err, errSchemaBusy) || errors.Is(err, errTablesBusy) {
				return false, err
			}
			return false, storeError(ctx, err, writing)
		})
		if !errors.Is(err, errSchemaBusy) {
			return err
		}
		if try%triesBetweenLogs == 0 {
			p.logger().WarnContext(ctx, "waiting for another process that is changing the schema")
		}
		if err := timing.Sleep(ctx, interval); err != nil {
			return fmt.Errorf("%w: %w", errSchemaBusy, err)
		}
	}
}

func (p *pgStore) tryLockSchema(ctx context.Context, tx pgx.Tx) error {
	qualified := p.names
	if qualified.schema == "" {
		if err := tx.QueryRow(ctx, p.sql("schema_find"), p.names.quoteName("migrations")).Scan(&qualified.schema); err != nil {
			return err
		}
	}
	var isLocked bool
	err := tx.QueryRow(ctx, p.sql("schema_try_lock"), qualified.lockKey()).Scan(&isLocked)
	if err == nil && !isLocked {
		return errSchemaBusy
	}
	return err
}

var errTablesBusy = errors.New("the schema was not changed, because other transactions use its tables")

// lockHolder is a transaction that has locked some of Rheo's tables.
type lockHolder struct {
	ID          string
	Description string
}

// waitForLockHolders logs the transactions that held their locks throughout a failed attempt, and waits until one of
// them has ended. It waits at least a second, so that the application's transactions can catch up.
func (p *pgStore) waitForLockHolders(ctx context.Context, tx pgx.Tx, relations []string, beforeAttempt []lockHolder) error {
	holders, err := p.selectLastingHolders(ctx, tx, relations, beforeAttempt)
	if err != nil {
		return err
	}
	waitsFor := describeHolders(holders)
	p.logger().WarnContext(ctx, "the schema change is waiting for a lock and will retry", "waits_for", waitsFor)
	for end := time.Now().Add(maxLockWait); time.Now().Before(end); {
		var left []lockHolder
		err := timing.Sleep(ctx, time.Second)
		if err == nil {
			left, err = p.selectLastingHolders(ctx, tx, relations, holders)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %s: %w", errTablesBusy, waitsFor, ctx.Err())
		}
		if err != nil || len(left) == 0 || len(left) < len(holders) {
			return err
		}
	}
	return nil
}

func (p *pgStore) selectLastingHolders(ctx context.Context, tx pgx.Tx, relations []string, holders []lockHolder) ([]lockHolder, error) {
	present, err := p.readLockHolders(ctx, tx, relations)
	return slices.DeleteFunc(present, func(h lockHolder) bool {
		return !slices.ContainsFunc(holders, func(earlier lockHolder) bool { return earlier.ID == h.ID })
	}), err
}

func (p *pgStore) readLockHolders(ctx context.Context, tx pgx.Tx, relations []string) ([]lockHolder, error) {
	// PostgreSQL caches pg_stat_activity for the rest of a transaction.
	if _, err := tx.Exec(ctx, "SELECT pg_stat_clear_snapshot()"); err != nil {
		return nil, err
	}
	// If the query fails, CollectRows returns the error.
	rows, _ := tx.Query(ctx, p.sql("schema_lock_holders"), relations)
	return pgx.CollectRows(rows, pgx.RowToStructByPos[lockHolder])
}

// quoteRelations returns the quoted names of the store's own tables and views.
func (n names) quoteRelations() (quoted []string) {
	for _, name := range slices.Concat(tableNames(), viewNames()) {
		quoted = append(quoted, n.quoteName(name))
	}
	return quoted
}

func describeHolders(holders []lockHolder) string {
	const maxNamed = 5
	var descriptions []string
	for _, h := range holders[:min(len(holders), maxNamed)] {
		descriptions = append(descriptions, h.Description)
	}
	if len(descriptions) == 0 {
		return "short transactions"
	}
	return strings.Join(descriptions, "; ")
}
