package demo

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"

	"github.com/rheo-go/rheo"
)

// This chapter of the tour commits one transaction and rolls back another. It uses its own SQLite database, because the
// tour's store may have no transactions, and because the tour shouldn't add a table to a database that it was given.

const transactionCode = `  txs.Run(ctx, func(tx *sql.Tx) error {
      _, err := tx.ExecContext(ctx, "INSERT INTO reports VALUES (?)", town)
      if err != nil {
          return err
      }
      return reports.AppendTx(ctx, txs.Tx(tx), rheo.Event{Key: town})
  })`

var errBeforeCommit = errors.New("the request failed before its commit")

func (t *tour) showTransaction(ctx context.Context) (err error) {
	t.printTitle("Your data and its event, in one transaction")
	t.printText("Somebody reports damage. On PostgreSQL, MySQL or SQLite, your row and its\n"+
		"event commit together or not at all, so you need no outbox table or relay.\n%s", transactionCode)
	if t.OpenSQLite == nil {
		t.printText("This step needs a SQL driver, which this build leaves out so that it starts\n" +
			"quickly. To see a commit and a rollback on SQLite, with no server to set up:")
		t.printCommand("go run ./cmd/rheo demo", "")
		return nil
	}
	dir, err := os.MkdirTemp("", "rheo-demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	client, db, closeStore, err := t.OpenSQLite(ctx, filepath.Join(dir, "reports.db"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	return t.commitAndRollBack(ctx, client, db)
}

func (t *tour) commitAndRollBack(ctx context.Context, client *rheo.Client, db *sql.DB) error {
	if _, err := db.ExecContext(ctx, "CREATE TABLE reports (town text)"); err != nil {
		return err
	}
	reports, err := client.EnsureStream(ctx, "reports", nil)
	if err != nil {
		return err
	}
	const town = "Hualian"
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	for _, attempt := range []struct {
		description string
		result      error
	}{
		{"On SQLite, a request fails after both writes and rolls back", errBeforeCommit},
		{"The request is repeated, and commits", nil},
	} {
		err := txs.Run(ctx, func(tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, "INSERT INTO reports VALUES (?)", town); err != nil {
				return err
			}
			if err := reports.AppendTx(ctx, txs.Tx(tx), rheo.Event{Key: town}); err != nil {
				return err
			}
			return attempt.result
		})
		if err != nil && !errors.Is(err, errBeforeCommit) {
			return err
		}
		var rows int
		if err := db.QueryRowContext(ctx, "SELECT count(*) FROM reports").Scan(&rows); err != nil {
			return err
		}
		events, err := rheo.Collect(reports.Query(ctx, rheo.Filter{}, nil))
		if err != nil {
			return err
		}
		t.printResult("%s:\nthe table has %s, and the stream has %s.", attempt.description, countOf(rows, "row"), countOf(len(events), "event"))
	}
	return nil
}
