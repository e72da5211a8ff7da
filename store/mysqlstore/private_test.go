package mysqlstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// tracer sees what a tracing driver exports, which is the text of each statement without its arguments.
type tracer struct {
	driver.Connector
	record func(text string)
}

type textConn interface {
	driver.Conn
	driver.ExecerContext
	driver.QueryerContext
}

type tracedConn struct {
	textConn
	record func(text string)
}

func (t tracer) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := t.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return tracedConn{conn.(textConn), t.record}, nil
}

func (c tracedConn) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	c.record(text)
	return c.textConn.ExecContext(ctx, text, args)
}

func (c tracedConn) QueryContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	c.record(text)
	return c.textConn.QueryContext(ctx, text, args)
}

func TestPersonalDataStaysOutOfTheSQLText(t *testing.T) {
	const secret = "ada@example.org"
	spellings := []string{secret, hex.EncodeToString([]byte(secret))}
	for offset := range 3 { // Base64 depends on the alignment
		spellings = append(spellings, base64.StdEncoding.EncodeToString([]byte(secret[offset:offset+12])))
	}
	forms := map[string]string{"default": "", "variables": withSemicolons, "semicolons": withSemicolons + "&" + interpolated, "one by one": oneByOne}
	forEachForm(t, forms, func(t *testing.T, dsn string) {
		t.Helper()
		ctx := t.Context()
		connector, err := mysql.MySQLDriver{}.OpenConnector(dsn)
		noError(t, err)
		var traced atomic.Bool
		db := sql.OpenDB(tracer{connector, func(text string) {
			traced.Store(true)
			for _, spelling := range spellings {
				if strings.Contains(text, spelling) {
					t.Errorf("personal data in %.100s", text)
				}
			}
		}})
		defer db.Close()
		p := &process{tb: t, db: db, store: mysqlstore.New(db, nil)}
		defer p.store.Close()
		noError(t, p.store.EnsureSchema(ctx))
		p.client = rheo.New(p.store, nil)
		p.useStream("users", true)
		group, err := p.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{secret}}})
		noError(t, err)

		e := rheo.Event{Key: secret, Metadata: map[string]string{"email": secret}, Payload: rheo.JSON(map[string]string{"email": secret})}
		large := rheo.Event{Key: secret, Payload: rheo.JSON(strings.Repeat(secret, 10_000))}
		stored, err := p.stream.Append(ctx, e, large)
		noError(t, err)
		p.commitEvents(e)
		checkEqual(t, "events", len(p.readLog()), 3)
		next := stored[0]
		next.ID = "expecting"
		_, err = p.tryRequest(store.AppendRequest{Expected: map[int]int64{next.Partition: 3}, OnlyKey: secret}, []rheo.Event{next})
		noError(t, err)
		next.ID = "scheduled"
		due := []rheo.ScheduledEvent{{Event: next, At: time.Now(), Name: secret, Version: "1"}}
		noError(t, p.store.Schedule(ctx, store.ScheduleRequest{Stream: "users"}, due))
		_, err = p.store.AppendScheduled(ctx, "users", due)
		noError(t, err)
		tx := beginTx(t, db)
		_, err = p.stream.CancelTx(ctx, mysqlstore.SQLTx(tx), secret, secret)
		noError(t, err)
		noError(t, tx.Commit())

		p.ackLeases(p.fetchLeases(5))
		noError(t, group.PauseKey(ctx, secret, "on request", time.Time{}))
		byContent := rheo.Filter{Where: []rheo.Condition{{Field: "payload.email", Op: "=", Value: secret}, {Field: "metadata.email", Op: "=", Value: secret}}}
		found, err := rheo.Collect(p.stream.Query(ctx, byContent, nil))
		noError(t, err)
		checkEqual(t, "events found by their content", len(found), 4)
		erased, err := p.stream.EraseKeys(ctx, secret)
		noError(t, err)
		checkEqual(t, "erased events", erased, 5)
		checkEqual(t, "the tracer has seen statements", traced.Load(), true)
	})
}

// TestRoundTrips has the counts for a pool with interpolateParams.
func TestRoundTripsWithPreparedStatements(t *testing.T) {
	dsn := newDatabase(t)
	for parameters, appendTrips := range map[string]int64{"": onServer[int64](2, 6), withSemicolons: 3, oneByOne: 6} {
		p, proxy := newProxiedProcess(t, dsn+parameters)
		p.useStream("orders"+parameters, false)
		// The driver closes a statement without awaiting a reply, so the proxy counts that message together with the
		// connection's next one. Using both connections before and after the call makes the count exact.
		useConnections := func() {
			first, second := beginTx(t, p.db), beginTx(t, p.db)
			noError(t, first.Rollback())
			noError(t, second.Rollback())
		}
		checkTrips := func(what string, want int64, call func()) {
			t.Helper()
			useConnections()
			before := proxy.Trips()
			call()
			useConnections()
			checkEqual(t, what+parameters, proxy.Trips()-before-4, want)
		}
		p.appendTo(0)
		checkTrips("append", appendTrips, func() { p.appendTo(make([]int, 100)...) })
		checkTrips("BEGIN, AppendTx and COMMIT", 5+tripsToCheckTx(), func() { p.commitEvents(rheo.Event{Key: "k"}) })
	}
}

func TestVariablesAreCleared(t *testing.T) {
	p := newProcess(t, newDatabase(t)+withSemicolons, nil)
	p.db.SetMaxOpenConns(1)
	p.appendTo(0)
	checkEqual(t, "cleared after an append", queryValue[bool](t, p.db, "SELECT @rheo_0 IS NULL"), true)
	_, err := p.tryRequest(store.AppendRequest{Expected: map[int]int64{0: 7}}, newEvents("a"))
	checkError(t, err, rheo.ErrConflict, "")
	checkEqual(t, "cleared after a failure", queryValue[bool](t, p.db, "SELECT @rheo_0 IS NULL"), true)
}

func TestMoreKeysThanParameters(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.useStream("indexed", true)
	_, err := p.stream.Append(t.Context(), rheo.Event{Key: "69999"}, rheo.Event{Key: "other"})
	noError(t, err)
	keys := make([]string, 70_000)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
	}
	found, err := rheo.Collect(p.stream.Query(t.Context(), rheo.Filter{Keys: keys}, nil))
	noError(t, err)
	checkEqual(t, "events", len(found), 1)
}

// MariaDB's default format logs statements, so replicas need the values of a prepared script written into them.
func TestBinaryLogHasTheParameters(t *testing.T) {
	tier.Ordinary(t)
	server := testservers.OwnMySQL(t, "--log-bin=log", "--server-id=1", "--binlog-format=MIXED")
	p := newProcess(t, server.DSN(server.CreateDatabase(t)), nil)
	p.useStream("indexed", true)
	_, err := p.stream.Append(t.Context(), rheo.Event{Key: "ada", Payload: rheo.JSON(123)})
	noError(t, err)
	rows, err := p.db.Query("SHOW BINLOG EVENTS")
	noError(t, err)
	defer rows.Close()
	var logged strings.Builder
	for rows.Next() {
		var ignored, statement string
		noError(t, rows.Scan(&ignored, &ignored, &ignored, &ignored, &ignored, &statement))
		logged.WriteString(statement)
	}
	noError(t, rows.Err())
	checkEqual(t, "logged keys", strings.Count(logged.String(), "FROM_BASE64('YWRh')"), 2)
	checkEqual(t, "logged payloads", strings.Count(logged.String(), "FROM_BASE64('MTIz')"), 1)
}
