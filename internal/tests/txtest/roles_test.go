package txtest_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/uptrace/bun/driver/pgdriver"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestTenantRole(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	d := newDatabase(t)
	role := "tenant_" + rand.Text() // roles belong to the whole server
	must(t, execSQL(t.Context(), d.db, "CREATE ROLE "+role))
	defer func() { must(t, execSQL(t.Context(), d.db, "DROP ROLE "+role)) }()
	ofBun := sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(d.url)))
	defer ofBun.Close()
	pools := map[string]*sql.DB{"pgdriver": ofBun}
	for _, driver := range drivers {
		pools[driver.name] = driver.openForTest(t, d.url)
	}
	// Without access to the schema, PostgreSQL reports Rheo's tables as missing instead of forbidden.
	for _, access := range []string{"GRANT ALL ON SCHEMA public TO PUBLIC", "REVOKE ALL ON SCHEMA public FROM PUBLIC"} {
		must(t, execSQL(t.Context(), d.db, access))
		for name, db := range pools {
			checkTenantRole(t, name, d, role, rheo.NewTransactor(db, db.BeginTx, nil), execSQL)
		}
		checkTenantRole(t, "pgx pool", d, role, pgstore.NewTransactor(d.pool), func(ctx context.Context, tx pgx.Tx, statement string) error {
			_, err := tx.Exec(ctx, statement)
			return err
		})
	}
}

// checkTenantRole checks that Rheo's calls are refused under the role, and succeed once the error's advice is followed.
func checkTenantRole[X any](t *testing.T, name string, d *database, role string, txs rheo.Transactor[X], execute func(context.Context, X, string) error) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		ctx := t.Context()
		orders, group := d.newGroup(t)
		failThenSucceed := func(work func(X) error, deliveries ...*rheo.Delivery) {
			t.Helper()
			runAfter := func(statements string) error {
				return txs.Run(ctx, func(tx X) error {
					must(t, execute(ctx, tx, statements))
					return work(tx)
				}, deliveries...)
			}
			err := runAfter("SET LOCAL ROLE " + role)
			if !errors.Is(err, rheo.ErrRefused) || !strings.Contains(err.Error(), "RESET ROLE") {
				t.Errorf("got %v, want ErrRefused with the advice to reset the role", err)
			}
			must(t, runAfter("SET LOCAL ROLE "+role+"; RESET ROLE"))
		}
		failThenSucceed(func(tx X) error { return orders.AppendTx(ctx, txs.Tx(tx), rheo.Event{}) })
		receiver := rheo.NewReceiver(group, nil)
		defer receiver.Close()
		received, err := receiver.Receive(ctx, 1)
		must(t, err)
		failThenSucceed(func(X) error { return nil }, received...)
		info, err := group.Info(ctx)
		must(t, err)
		if info.Unfinished != 0 {
			t.Errorf("%d events are unfinished, want none", info.Unfinished)
		}
	})
}
