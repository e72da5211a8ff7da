package comparison

import (
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storekit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

// newPostgres returns a store in a new database. The clock may be nil.
func newPostgres(t *testing.T, clock storekit.Clock) *pgstore.Store {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), testservers.Postgres(t).Database(t))
	failOn(t, err)
	t.Cleanup(pool.Close)
	s := pgstore.New(pool, &pgstore.Options{Clock: clock, WithoutNotify: true})
	t.Cleanup(func() { failOn(t, s.Close()) })
	failOn(t, s.EnsureSchema(t.Context()))
	return s
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }
