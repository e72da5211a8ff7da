package sqlitestore

import (
	"cmp"
	"context"
	"database/sql"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file runs the statements of job tables, which are in the root module's internal/jobtable.

// JobPool implements [storeparts.JobKeeper].
func (s *sqliteStore) JobPool() storeparts.JobPool { return cmp.Or(s.pool, s).jobs }

// JobTx implements [storeparts.JobKeeper].
func (s *sqliteStore) JobTx() storeparts.JobTx {
	if s.pool == nil {
		return nil
	}
	// With only one writer, another connection would see nothing that the transaction doesn't.
	return storeparts.NewJobTx(s, s.describeForJobs(), s.runJobStatements, s.runJobStatements)
}

func (s *sqliteStore) describeForJobs() storeparts.JobLayout {
	if s.pool != nil {
		return s.pool.jobs.Layout()
	}
	prefix := s.options.Prefix
	return storeparts.JobLayout{
		Dialect: storeparts.SQLite, Streams: addPrefix(prefix, "{streams}"), Groups: addPrefix(prefix, "{groups}"), Scheduled: addPrefix(prefix, "{scheduled}"),
	}
}

func (s *sqliteStore) runJobStatements(ctx context.Context, access storeparts.JobAccess, statements ...storeparts.JobStatement) error {
	if err := s.checkUsable(ctx); err != nil {
		return err
	}
	if access == storeparts.WritingJobsIfOpen && s.session.isUsersTx {
		if err := s.session.checkTxIsOpen(ctx); err != nil {
			return err
		}
	}
	if access == storeparts.ReadingJobs || s.session.isUsersTx {
		return s.session.runJobStatements(ctx, statements)
	}
	return s.write(ctx, func(ctx context.Context, tx *transaction) error {
		tx.changes++
		return tx.runJobStatements(ctx, statements)
	})
}

// runJobTx makes work one of the changes in the writer's transaction.
func (s *sqliteStore) runJobTx(ctx context.Context, work func(context.Context, storeparts.JobTx) error) error {
	catalog, err := s.loadCatalog(ctx)
	if err != nil {
		return err
	}
	own := context.WithoutCancel(ctx) // has the caller's trace, but can't interrupt the shared transaction
	return s.write(ctx, func(_ context.Context, tx *transaction) error {
		bound := s.withSession(tx.session)
		bound.catalog.Store(catalog)
		bound.write = func(ctx context.Context, change func(context.Context, *transaction) error) error {
			return change(ctx, tx)
		}
		return work(own, storeparts.NewJobTx(bound, bound.describeForJobs(), bound.runJobStatements, nil))
	})
}

func (s *session) runJobStatements(ctx context.Context, statements []storeparts.JobStatement) error {
	for i := range statements {
		if err := s.waitForLock(ctx, func() error { return s.tryJobStatement(ctx, &statements[i]) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) tryJobStatement(ctx context.Context, statement *storeparts.JobStatement) error {
	if !s.prepares {
		ctx := s.statementContext(ctx)
		return storeparts.RunJobStatement(statement,
			func() (*sql.Rows, error) { return s.queryer.QueryContext(ctx, statement.Text, statement.Args...) },
			func() (sql.Result, error) { return s.queryer.ExecContext(ctx, statement.Text, statement.Args...) })
	}
	prepared, err := s.prepareText(ctx, statement.Text, statement.Text)
	if err != nil {
		return err
	}
	return storeparts.RunJobStatement(statement,
		func() (*sql.Rows, error) { return prepared.QueryContext(ctx, statement.Args...) },
		func() (sql.Result, error) { return prepared.ExecContext(ctx, statement.Args...) })
}
