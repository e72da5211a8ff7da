package mysqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// It is not parallel, because it takes each lock wait in the server for its own.
func TestPairs(t *testing.T) {
	t.Run("with lease rows", func(t *testing.T) { runPairs(t, true) })
	if flag.Lookup("cutoff.all").Value.String() == "true" { // a sample would mostly repeat the same code
		t.Run("without lease rows", func(t *testing.T) { runPairs(t, false) })
	}
}

func runPairs(t *testing.T, hasLeaseRows bool) {
	t.Helper()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	open := func(db *sql.DB) cutoff.Peer {
		s := mysqlstore.New(db, &mysqlstore.Options{Clock: config.Clock})
		t.Cleanup(func() { noError(t, s.Close()) })
		noError(t, s.EnsureSchema(t.Context()))
		if !hasLeaseRows {
			s.FetchWithoutLeaseRows()
		}
		inTx := func(ctx context.Context, run func(rheo.Tx) error) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			if err := run(mysqlstore.SQLTx(tx)); err != nil {
				return errors.Join(err, tx.Rollback())
			}
			return tx.Commit()
		}
		return cutoff.Peer{Store: s, InTx: inTx}
	}
	dsn := newDatabase(t)
	stopped, err := mysql.ParseDSN(dsn)
	noError(t, err)
	stopped.DialFunc = cutter.Dial
	connector, err := mysql.NewConnector(stopped)
	noError(t, err)
	stoppedPool := sql.OpenDB(connector)
	t.Cleanup(func() { _ = stoppedPool.Close() })
	config.First = open(stoppedPool)
	config.Second = open(openPool(t, dsn))
	watcher := openPool(t, dsn)
	config.IsBlocked = func(ctx context.Context) (bool, error) {
		var engine, name, status string // the table innodb_trx stays as it is while somebody polls it
		err := watcher.QueryRowContext(ctx, "SHOW ENGINE INNODB STATUS").Scan(&engine, &name, &status)
		return strings.Contains(status, "TRX HAS BEEN WAITING"), err
	}
	config.HasManyStops = true
	cutoff.RunPairs(t, config)
}
