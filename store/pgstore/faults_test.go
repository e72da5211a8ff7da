package pgstore_test

import (
	"context"
	"net/url"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

// createRoles also makes the server ask one of them for a password.
const createRoles = `
	CREATE ROLE stranger LOGIN;
	CREATE ROLE busy LOGIN CONNECTION LIMIT 0;
	CREATE ROLE guarded LOGIN PASSWORD 'secret';
	DO $$ BEGIN
		EXECUTE format('COPY (VALUES (%L), (%L)) TO %L',
			'host all guarded all scram-sha-256', 'host all all all trust', current_setting('hba_file'));
	END $$;
	SELECT pg_reload_conf();`

// withUser returns the URL with another user and password.
func withUser(t *testing.T, address, user, password string) string {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.UserPassword(user, password)
	return u.String()
}

// tryConnect returns why the server refuses a new connection.
func tryConnect(t *testing.T, address string) error {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), address)
	if err != nil {
		return err
	}
	return conn.Close(t.Context())
}

// checkFault fails the test unless a consumer and an append return the error.
func checkFault(t *testing.T, what string, s *pgstore.Store, kind error, words ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience) // a consumer that waits for the server returns nil then
	defer cancel()
	orders := rheo.New(s, nil).Stream("orders")
	handle := func(context.Context, *rheo.Delivery) error { return nil }
	checkError(t, what+": consumer", rheo.NewConsumer(orders.Group("g"), handle, nil).Run(ctx), kind, words...)
	_, err := orders.Append(ctx, rheo.Event{})
	checkError(t, what+": append", err, kind, words...)
}

// Run returns errors that waiting does not fix. A server that starts, stops or has too many connections is only unavailable.
func TestFaults(t *testing.T) {
	t.Parallel()
	cluster := testservers.OwnPostgres(t)
	d := openDatabase(t, cluster.Database(t), pgstore.Options{}, nil)
	d.createStream(t, "orders", 1, "g")
	for _, sql := range []string{createRoles, "CREATE DATABASE closed", "REVOKE CONNECT ON DATABASE closed FROM PUBLIC"} {
		if _, err := d.pool.Exec(t.Context(), sql, pgx.QueryExecModeSimpleProtocol); err != nil {
			t.Fatal(err)
		}
	}
	wrongPassword := withUser(t, d.url, "guarded", "wrong")
	await.Until(t, "the server checks passwords", func() bool { return tryConnect(t, wrongPassword) != nil })
	empty := cluster.Database(t)
	for _, c := range []struct {
		name, url, prefix string
		words             []string
	}{
		{"no tables", empty, "", []string{"EnsureSchema"}},
		{"no schema", empty, "events.rheo_", []string{"EnsureSchema"}},
		{"no database", cluster.URL("nowhere"), "", []string{"database does not exist", "nowhere"}},
		{"wrong password", wrongPassword, "", []string{"refuses the login", "guarded"}},
		{"no user", withUser(t, d.url, "nobody", ""), "", []string{"refuses the login", "nobody"}},
		{"no permission to connect", withUser(t, cluster.URL("closed"), "stranger", ""), "", []string{"permission"}},
		{"no permission to read", withUser(t, d.url, "stranger", ""), "", []string{"permission"}},
	} {
		checkFault(t, c.name, newStore(t, newPool(t, c.url, nil), pgstore.Options{Prefix: c.prefix}), rheo.ErrRefused, c.words...)
	}
	pool := newPool(t, d.url, nil)
	pool.Close()
	checkFault(t, "closed pool", newStore(t, pool, pgstore.Options{}), rheo.ErrClosed, "pool")

	busy := newStore(t, newPool(t, withUser(t, d.url, "busy", ""), nil), pgstore.Options{})
	checkError(t, "too many connections", busy.Ping(t.Context()), rheo.ErrUnavailable, "too many connections")

	// The server refuses new connections, and waits until the open ones end.
	late := newStore(t, newPool(t, d.url, nil), pgstore.Options{})
	if _, err := d.pool.Exec(t.Context(), "COPY (SELECT 1) TO PROGRAM 'cat >/dev/null; kill -TERM $(head -n 1 postmaster.pid)'"); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "the server refuses connections", func() bool { return tryConnect(t, d.url) != nil })
	checkError(t, "a server that stops", late.Ping(t.Context()), rheo.ErrUnavailable, "shutting down")
	cluster.Kill(t)
	checkError(t, "no server", late.Ping(t.Context()), rheo.ErrUnavailable)
}
