package pgstore_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

func BenchmarkPostgres(b *testing.B) {
	cluster := testservers.Postgres(b)
	storetest.Benchmark(b, func(b *testing.B) rheo.Store {
		b.Helper()
		return newStore(b, newPool(b, cluster.Database(b), nil), pgstore.Options{})
	})
}
