package mysqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"regexp"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// MySQL commits each schema change separately, so a migration can be interrupted halfway. Every statement of a
// migration is therefore idempotent, and only the last one records the migration as applied. A lease in the
// schema_lease table lets one process migrate at a time.

// Migrations yields the name and SQL of each migration in order, for use with your own migration tool. A migration
// consists of several statements, each of which is safe to rerun after an interruption; the last one records that
// the migration was applied. Run them with a short lock_wait_timeout, because a statement that is waiting for a
// lock blocks every query queued behind it.
//
// If [Options].Prefix is invalid, Migrations yields nothing, and a store with the same options returns the reason
// from every call.
func Migrations(options *Options) iter.Seq2[string, string] {
	prefix := options.withDefaults().Prefix
	if checkPrefix(prefix) != nil {
		return func(func(name, sql string) bool) {}
	}
	return readSQLFiles("migrations", prefix)
}

// EnsureSchema creates the tables or brings them up to date. Call it at startup, or apply the [Migrations]
// yourself. It is safe for many processes to call it at once. One migrates while the others wait, and if it is
// killed, another takes over within 30 seconds.
//
// If a long transaction is using a table or view that has to change, EnsureSchema logs a message and retries later,
// without blocking other transactions. Finally, it repairs or logs any defects that [Store.Inspect] finds.
func (s *Store) EnsureSchema(ctx context.Context) error {
	err := s.mysql.ensureSchema(ctx)
	var server *mysql.MySQLError
	if errors.As(err, &server) && (server.Number == codeNoTable || server.Number == codeNoColumn) { // serverError advises a migration
		return fmt.Errorf("%w: the schema is not as Rheo left it; restore what was dropped or renamed, or choose another prefix "+
			"if the tables belong to another program: %w", rheo.ErrRefused, server)
	}
	return err
}

func (m *mysqlStore) ensureSchema(ctx context.Context) error {
	if err := m.settings.Run(ctx); err != nil {
		return err
	}
	if err := m.changeSchema(ctx, m.findMissingMigrations); err != nil {
		return err
	}
	return m.repairViews(ctx)
}

// schemaPlan returns the SQL scripts that the database still needs.
type schemaPlan func(ctx context.Context) (scripts []string, err error)

// changeSchema runs a plan's scripts, or waits until another process has run them.
func (m *mysqlStore) changeSchema(ctx context.Context, plan schemaPlan) error {
	for {
		scripts, err := plan(ctx)
		if len(scripts) > 0 {
			err = m.runWithLease(ctx, plan)
		}
		// Also retry an interrupted statement, because on Galera one node's CREATE interrupts other statements.
		if !errors.Is(err, errOtherMigrates) && errorCode(err) != codeInterrupted {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", errOtherMigrates, ctx.Err())
		}
	}
}

var errOtherMigrates = errors.New("another process is changing the schema")

// runWithLease runs a plan's scripts while holding the schema lease, because a whole Galera cluster can hang if two
// nodes create the same view at once. The lease is a row since GET_LOCK doesn't extend to other nodes.
func (m *mysqlStore) runWithLease(ctx context.Context, plan schemaPlan) error {
	holder := storeparts.RandomVersion()
	if err := m.createSchemaLease(ctx); err != nil {
		return err
	}
	if err := m.takeSchemaLease(ctx, holder); err != nil {
		return err
	}
	// If releasing the lease fails, it simply expires.
	defer func() { _, _ = m.pool.exec(ctx, "end-schema-lease", holder) }()
	scripts, err := plan(ctx) // the lease's previous holder may have run the scripts
	for _, script := range scripts {
		for _, statement := range splitScript(script) {
			if err := m.runSchemaStatement(ctx, holder, statement); err != nil {
				return err
			}
		}
	}
	return err
}

func splitScript(script string) []string {
	return strings.Split(strings.TrimSuffix(script, ";\n"), ";\n")
}

var errTableBusy = errors.New("the schema was not changed, because another transaction uses it")

// quotedName matches the name of a table or view in a migration.
var quotedName = regexp.MustCompile("`(\\w+)`")

// runSchemaStatement retries a statement until it gets its locks. While a schema change waits for a table or view, all
// later queries on that table queue behind it, so each attempt waits only one second and then backs off.
func (m *mysqlStore) runSchemaStatement(ctx context.Context, holder int64, statement string) error {
	const maxDelay = 16 * time.Second // shorter than the schema lease
	for delay := time.Second; ; delay = min(2*delay, maxDelay) {
		if err := m.takeSchemaLease(ctx, holder); err != nil {
			return err
		}
		err := m.withRetries(ctx, func(q *session) error { return q.execWithShortWait(ctx, statement) })
		if !errors.Is(err, errTableBusy) {
			return err
		}
		waitsFor := "a transaction or a dump with a lock on " + quotedName.FindString(statement)
		m.logger().WarnContext(ctx, "the schema change is waiting for a lock and will retry", "waits_for", waitsFor)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return fmt.Errorf("%w: %s: %w", errTableBusy, waitsFor, ctx.Err())
		}
	}
}

// execWithShortWait returns errTableBusy if the statement does not get its locks within a second.
func (q *session) execWithShortWait(ctx context.Context, statement string) error {
	err := q.execPlain(ctx, "limit-lock-wait", reading)
	if err == nil {
		_, err = q.execStatement(ctx, newClause(statement))
	}
	if q.execPlain(ctx, "restore-lock-wait", reading) != nil {
		q.isBroken = true
	}
	if errorCode(err) == codeLockTimeout {
		return errTableBusy
	}
	return err
}

func (m *mysqlStore) logger() *slog.Logger { return cmp.Or(m.options.Logger, slog.Default()) }

func (m *mysqlStore) createSchemaLease(ctx context.Context) error {
	_, err := m.pool.exec(ctx, "insert-schema-lease")
	if errorCode(err) == codeNoTable {
		_, err = m.pool.exec(ctx, "create-schema-lease")
		if err == nil {
			_, err = m.pool.exec(ctx, "insert-schema-lease")
		}
	}
	return err
}

// takeSchemaLease acquires or renews the lease.
func (m *mysqlStore) takeSchemaLease(ctx context.Context, holder int64) error {
	const duration = 30 * time.Second
	n, err := m.pool.exec(ctx, "take-schema-lease", holder, m.newStatement("clock"), duration.Microseconds())
	if err == nil && n == 0 {
		return errOtherMigrates
	}
	return err
}

// Ping checks that the database is reachable and the schema is installed.
func (s *Store) Ping(ctx context.Context) error {
	missing, err := s.mysql.findMissingMigrations(ctx)
	if len(missing) > 0 {
		return fmt.Errorf("%w: the database does not have Rheo's schema, or an old version of it; call EnsureSchema or run rheo migrate",
			rheo.ErrRefused)
	}
	return err
}

func (m *mysqlStore) findMissingMigrations(ctx context.Context) ([]string, error) {
	if err := m.beginCall(ctx); err != nil {
		return nil, err
	}
	var all []string
	for _, migration := range Migrations(&m.options) {
		all = append(all, migration)
	}
	version := 0
	found, err := queryRows(ctx, m.pool, scanNumber, "schema-version")
	switch {
	case err == nil:
		version = int(found[0])
	case errorCode(err) != codeNoTable:
		return nil, err
	}
	if err := storeparts.CheckSchemaVersion(version, len(all)); err != nil {
		return nil, err
	}
	if err := m.checkTables(ctx, version); err != nil {
		return nil, err
	}
	return all[version:], nil
}
