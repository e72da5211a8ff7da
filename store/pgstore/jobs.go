package pgstore

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file runs the statements of job tables, which are in the root module's internal/jobtable.

// JobPool implements [storeparts.JobKeeper].
func (p *pgStore) JobPool() storeparts.JobPool { return p.jobs }

// JobTx implements [storeparts.JobKeeper].
func (p *pgStore) JobTx() storeparts.JobTx { return nil }

// JobTx implements [storeparts.JobKeeper].
func (t *txStore) JobTx() storeparts.JobTx {
	return storeparts.NewJobTx(t, t.describeForJobs(), t.runJobStatements, t.runJobsBeside)
}

func (p *pgStore) describeForJobs() storeparts.JobLayout {
	n := p.names
	return storeparts.JobLayout{
		Dialect: storeparts.Postgres, Schema: n.schema, Streams: n.quoteName("streams"), Groups: n.quoteName("groups"), Scheduled: n.quoteName("scheduled"),
	}
}

// alterJobTable runs the script like a migration, unless another process has run it.
func (p *pgStore) alterJobTable(ctx context.Context, change storeparts.JobAlteration) error {
	tables := []string{change.Table}
	return p.changeSchema(ctx, tables, func(ctx context.Context, tx pgx.Tx) (steps []string, err error) {
		probeErr := pgx.BeginFunc(ctx, tx, func(pgx.Tx) error { return tx.Conn().PgConn().Exec(ctx, change.Probe).Close() })
		if !hasCode(probeErr, codeNoColumn) {
			return nil, probeErr
		}
		return []string{formatLocks(tables, []string{"LOCK TABLE " + change.Table}) + change.Script}, nil
	})
}

func (p *pgStore) runJobStatements(ctx context.Context, access storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	if len(statements) == 1 && statements[0].IsLookup {
		return p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
			err = sendOn(conn, &again)(ctx, func(batch *pgx.Batch) { queueJobStatements(batch, statements) })
			return again, err
		})
	}
	does := writing
	if access == storeparts.ReadingJobs {
		does = reading
	}
	return p.pool.roundTrip(ctx, does, func(batch *pgx.Batch) {
		p.queueSettings(batch, txSettings{})
		queueJobStatements(batch, statements)
	})
}

func queueJobStatements(batch *pgx.Batch, statements []storeparts.JobStatement) {
	for _, s := range statements {
		queued := batch.Queue(s.Text, s.Args...)
		switch {
		case s.Read != nil:
			queued.Query(func(rows pgx.Rows) error { return s.Read(rows) })
		case s.Changed != nil:
			queued.Exec(func(tag pgconn.CommandTag) error {
				*s.Changed = tag.RowsAffected()
				return nil
			})
		}
	}
}

func (p *pgStore) runJobTx(ctx context.Context, work func(context.Context, storeparts.JobTx) error) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	return p.pool.withRetries(ctx, func(conn *pgx.Conn) (again bool, err error) {
		defer rollback(ctx, conn)
		if _, err := conn.Exec(ctx, beginStatement+"; "+p.sql("jobs_begin")); err != nil {
			return false, storeError(ctx, err, reading)
		}
		bound := &txStore{pgStore: p, querier: pgxQuerier{conn}}
		if err := work(ctx, storeparts.NewJobTx(bound, p.describeForJobs(), bound.runJobStatements, nil)); err != nil {
			return canRetry(err), err
		}
		return commitBatch(ctx, conn, new(pgx.Batch), writing)
	})
}

func (t *txStore) runJobStatements(ctx context.Context, _ storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	if err := t.begin(ctx); err != nil {
		return err
	}
	for i := range statements {
		if err := t.querier.runJobStatement(ctx, &statements[i]); err != nil {
			return t.txError(ctx, err)
		}
	}
	return nil
}

func (t *txStore) runJobsBeside(ctx context.Context, access storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // the transaction may hold the pool's last connection
	defer cancel()
	return t.pgStore.runJobStatements(ctx, access, statements...)
}

func (q pgxQuerier) runJobStatement(ctx context.Context, s *storeparts.JobStatement) error {
	if s.Read == nil {
		changed, err := q.exec(ctx, s.Text, s.Args...)
		if s.Changed != nil {
			*s.Changed = changed
		}
		return err
	}
	rows, err := q.tx.Query(ctx, s.Text, s.Args...)
	if err != nil {
		return err
	}
	err = s.Read(rows)
	rows.Close()
	return cmp.Or(err, rows.Err())
}

func (q sqlQuerier) runJobStatement(ctx context.Context, s *storeparts.JobStatement) error {
	tx, ok := q.tx.(rheo.SQLExecutor)
	if !ok {
		return fmt.Errorf("%w: a %T cannot run the job table's statements; use rheo.NewTransactor", rheo.ErrUnsupported, q.tx)
	}
	return storeparts.RunJobStatement(s,
		func() (*sql.Rows, error) { return tx.QueryContext(ctx, s.Text, s.Args...) },
		func() (sql.Result, error) { return tx.ExecContext(ctx, s.Text, s.Args...) })
}
