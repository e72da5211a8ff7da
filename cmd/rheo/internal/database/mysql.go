package database

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

type mysql struct {
	db      *sql.DB
	options mysqlstore.Options
}

// MySQL returns the database of a mysqlstore. It closes connections after they have been idle for idleTime.
func MySQL(config *driver.Config, idleTime time.Duration, options *mysqlstore.Options, wrap WrapConn) (Database, error) {
	config.DialFunc = wrap.wrapDialer(new(net.Dialer).DialContext)
	connector, err := driver.NewConnector(config)
	if err != nil {
		return nil, err
	}
	m := &mysql{sql.OpenDB(connector), *options}
	m.options.Prefix = cmp.Or(options.Prefix, "rheo_")
	m.db.SetMaxOpenConns(maxConnections)
	m.db.SetMaxIdleConns(maxConnections)
	m.db.SetConnMaxIdleTime(idleTime)
	return m, nil
}

func (m *mysql) Close(context.Context) error { return m.db.Close() }

func (m *mysql) Checks() []Check {
	return []Check{
		storeCheck(m.checkServer), clockCheck(m.readTime), durabilityCheck(m.checkDurability), indexCheck(m.checkIndexes),
		structureCheck(func() Inspector { return mysqlstore.New(m.db, &m.options) }),
		settingsCheck(func() adviser { return mysqlstore.New(m.db, &m.options) }),
	}
}

// queryMap runs a statement that returns name-value pairs.
func (m *mysql) queryMap(ctx context.Context, file string, args ...any) (map[string]string, error) {
	rows, err := queryRows(ctx, m.db, func(row *[2]string) []any { return []any{&row[0], &row[1]} }, file, args...)
	values := make(map[string]string)
	for _, row := range rows {
		values[row[0]] = row[1]
	}
	return values, err
}

func (m *mysql) checkServer(ctx context.Context, found *Findings) error {
	settings, err := m.queryMap(ctx, "mysql_settings")
	if err != nil {
		return err
	}
	// Any store call fails if the server's version or settings are unsupported. Errors from the server itself, such as
	// a missing table, are left to later checks.
	s := mysqlstore.New(m.db, &m.options)
	_, err = s.Streams(ctx)
	if _, fromServer := errors.AsType[*driver.MySQLError](err); err != nil && !fromServer {
		found.Addf(Problem, "%v", err)
	}
	if settings["read_only"] == "ON" || settings["innodb_read_only"] == "ON" ||
		cmp.Or(settings["transaction_read_only"], settings["tx_read_only"]) == "ON" {
		found.Addf(Problem, "The server is read-only.").Advise("Connect to the primary server.", "")
	}
	product := "MySQL"
	if strings.Contains(settings["version"], "MariaDB") {
		product = "MariaDB"
	}
	version, _, _ := strings.Cut(settings["version"], "-")
	found.Otherwisef("%s %s", product, version)
	return s.Close()
}

func (m *mysql) readTime(ctx context.Context) (time.Time, error) {
	var micros int64
	err := m.db.QueryRowContext(ctx, "SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))").Scan(&micros)
	return time.UnixMicro(micros), err
}

func (m *mysql) checkDurability(ctx context.Context, found *Findings) error {
	settings, err := m.queryMap(ctx, "mysql_settings")
	if err != nil {
		return err
	}
	flush := settings["innodb_flush_log_at_trx_commit"]
	if flush == "0" || flush == "2" {
		level := Problem
		crash := "the machine crashes"
		if settings["wsrep_on"] == "ON" {
			level = Warning
			crash = "all nodes of the cluster crash at once"
		}
		found.Addf(level, "innodb_flush_log_at_trx_commit is %s. If %s, you lose the latest confirmed events.", flush, crash).
			Advise("Set it to 1 in the server configuration.", "")
	}
	if settings["log_bin"] == "ON" && settings["sync_binlog"] != "1" {
		found.Addf(Problem, "sync_binlog is %s. If the machine crashes, the server or its replicas can lose confirmed events.",
			settings["sync_binlog"]).Advise("Set it to 1 in the server configuration.", "")
	}
	if settings["innodb_doublewrite"] == "OFF" {
		found.Addf(Warning, "innodb_doublewrite is off. If the machine crashes, tables can be damaged.").
			Advise("Turn it on, unless your storage never writes partial pages.", "")
	}
	engines, err := m.queryMap(ctx, "mysql_tables", m.options.Prefix)
	if err != nil {
		return err
	}
	tables, _ := m.parseMigrations()
	for _, table := range tables {
		if engine, exists := engines[table]; exists && engine != "InnoDB" {
			found.Addf(Problem, "The table %s uses %s. Rheo needs InnoDB transactions.", table, engine).
				Advise("Change it. This locks the table while it is rewritten:", "ALTER TABLE "+table+" ENGINE = InnoDB;")
		}
	}
	found.Otherwisef("innodb_flush_log_at_trx_commit is %s.", flush)
	return nil
}

var (
	mysqlTable     = regexp.MustCompile("^CREATE TABLE IF NOT EXISTS `?(\\w+)")
	mysqlKey       = regexp.MustCompile(`^ +(PRIMARY |UNIQUE )?KEY [\w ]*\((.+?)\)`)
	mysqlKeyColumn = regexp.MustCompile(`^ +(\w+) .* PRIMARY KEY`)
)

// parseMigrations extracts the tables and indexes that the migrations create. A test compares their number with a real
// schema.
func (m *mysql) parseMigrations() (tables []string, needed []neededIndex) {
	addIndex := func(definition, columns string, unique bool) {
		table := tables[len(tables)-1]
		found := neededIndex{index{table, columns, unique}, fmt.Sprintf("ALTER TABLE %s\nADD %s;", table, definition)}
		if !slices.Contains(needed, found) { // the migrations can define a table twice
			needed = append(needed, found)
		}
	}
	for _, migration := range mysqlstore.Migrations(&m.options) {
		for line := range strings.Lines(migration) {
			if match := mysqlTable.FindStringSubmatch(line); match != nil {
				tables = append(tables, match[1])
			} else if match := mysqlKey.FindStringSubmatch(line); match != nil {
				addIndex(strings.TrimSpace(match[0]), match[2], match[1] != "")
			} else if match := mysqlKeyColumn.FindStringSubmatch(line); match != nil {
				addIndex("PRIMARY KEY ("+match[1]+")", match[1], true)
			}
		}
	}
	slices.Sort(tables)
	return slices.Compact(tables), needed
}

func (m *mysql) checkIndexes(ctx context.Context, found *Findings) error {
	if ok, err := hasSchema(ctx, found, mysqlstore.New(m.db, &m.options)); !ok {
		return err
	}
	columns := func(i *index) []any { return []any{&i.Table, &i.Columns, &i.Unique} }
	existing, err := queryRows(ctx, m.db, columns, "mysql_indexes", m.options.Prefix)
	if err != nil {
		return err
	}
	_, needed := m.parseMigrations()
	compareIndexes(found, needed, existing)
	return nil
}

// Sandbox uses tables in the user's database, because few accounts may create another database.
func (m *mysql) Sandbox(name SandboxName) Sandbox {
	prefix := string(name) + "_"
	return Sandbox{
		Place: "the tables " + prefix + "*", HasServer: true,
		Create: func(ctx context.Context) error { // nothing exists yet, so this only tests our permissions
			if _, err := m.db.ExecContext(ctx, "DROP TABLE IF EXISTS "+prefix+"events"); err != nil {
				return fmt.Errorf("%w; the user needs the permissions CREATE, CREATE VIEW and DROP", err)
			}
			return nil
		},
		Remove: func(ctx context.Context) error { return m.dropTables(ctx, prefix) },
		Open: func(clock Clock) rheo.Store {
			options := m.options
			options.Prefix = prefix
			options.Clock = clock
			return mysqlstore.New(m.db, &options)
		},
		BeginTx: func(ctx context.Context) (storetest.Transaction, error) {
			tx, err := m.db.BeginTx(ctx, nil)
			return storetest.Transaction{Tx: mysqlstore.SQLTx(tx), Commit: tx.Commit, Rollback: tx.Rollback}, err
		},
	}
}

func (m *mysql) dropTables(ctx context.Context, prefix string) error {
	engines, err := m.queryMap(ctx, "mysql_tables", prefix)
	if err != nil {
		return err
	}
	for name, engine := range engines {
		kind := "TABLE"
		if engine == "" {
			kind = "VIEW"
		}
		if _, err := m.db.ExecContext(ctx, "DROP "+kind+" `"+strings.ReplaceAll(name, "`", "``")+"`"); err != nil {
			return err
		}
	}
	return nil
}
