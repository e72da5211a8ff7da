package mysqlstore_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

func TestCutOff(t *testing.T) {
	t.Parallel()
	config := cutoff.Config{Cutter: new(cutoff.Cutter), Clock: new(cutoff.Clock)}
	open := func(db *sql.DB) *mysqlstore.Store {
		s := mysqlstore.New(db, &mysqlstore.Options{Clock: config.Clock})
		t.Cleanup(func() { noError(t, s.Close()) })
		noError(t, s.EnsureSchema(t.Context()))
		return s
	}
	dsn := newDatabase(t)
	cutConfig, err := mysql.ParseDSN(dsn)
	noError(t, err)
	cutConfig.DialFunc = config.Cutter.Dial
	connector, err := mysql.NewConnector(cutConfig)
	noError(t, err)
	cutPool := sql.OpenDB(connector)
	t.Cleanup(func() { _ = cutPool.Close() })
	db := openPool(t, dsn)
	config.Caller = open(cutPool)
	config.Other = open(db)
	config.CountRecords = func(ctx context.Context) (n int, err error) {
		counts := []string{"(SELECT count(*) FROM rheo_limits WHERE group_id <> -2)"} // those rows belong to no stream
		for _, table := range []string{"events", "keys", "kept", "ledgers", "waiting", "rejected", "scheduled", "time_marks"} {
			counts = append(counts, "(SELECT count(*) FROM rheo_"+table+")")
		}
		err = db.QueryRowContext(ctx, "SELECT "+strings.Join(counts, " + ")).Scan(&n)
		return n, err
	}
	cutoff.Run(t, config)
}
