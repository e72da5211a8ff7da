package pgstore_test

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// One seek revokes the leases of open transactions in several partitions, and none of those may commit.
func TestSeekFailsTheCommitsOfEveryPartition(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const partitions = 3
	e := effects{openDatabase(t, migrated.Database(t), pgstore.Options{}, func(c *pgxpool.Config) { c.MaxConns = 2 * partitions }), t}
	orders := e.createStream(t, "orders", partitions, "g")
	for partition := range partitions {
		if _, err := orders.AppendTo(t.Context(), partition, rheo.Event{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := e.pool.Exec(t.Context(), "CREATE TABLE effects (sequence bigint)"); err != nil {
		t.Fatal(err)
	}
	var open []pgx.Tx
	for _, delivery := range e.mustFetch(t, "orders", "g", partitions) {
		open = append(open, e.mustHandle(t, delivery))
	}
	if err := orders.Group("g").Seek(t.Context(), rheo.Beginning); err != nil {
		t.Fatal(err)
	}
	for _, tx := range open {
		checkLost(t, tx.Commit(t.Context()))
	}
}
