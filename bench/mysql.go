package bench

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/rheo-go/rheo/store/mysqlstore"
)

// MySQLSubjects returns the subjects in a MySQL or MariaDB database. The server returns a connection string without a database.
func MySQLSubjects(server Server) []Subject {
	return []Subject{
		MySQL{Server: server, Partitions: 1},
		MySQL{Server: server, Partitions: 8},
		MySQL{Server: server, Partitions: 8, ByKey: true},

		// Yardsticks.
		MySQLTable{Server: server},
		WatermillMySQL{Server: server},
	}
}

// MySQL measures mysqlstore. Its fields mean the same as in [Postgres].
type MySQL struct {
	Server     Server
	Partitions int
	ByKey      bool
}

// Name implements Subject.
func (s MySQL) Name() string {
	if s.ByKey {
		return fmt.Sprintf("rheo/mysql-%d-by-key", s.Partitions)
	}
	return fmt.Sprintf("rheo/mysql-%d", s.Partitions)
}

// Confirms implements Subject.
func (MySQL) Confirms() string { return perCommit }

// Open implements Subject.
func (s MySQL) Open(ctx context.Context, _ string) (Session, error) {
	db, err := openMySQL(ctx, s.Server)
	if err != nil {
		return nil, err
	}
	session, err := openRheo(ctx, mysqlstore.New(db.pool, nil), s.Partitions)
	if err != nil {
		return nil, closeAll(err, db)
	}
	if !s.ByKey {
		session.byTurns.of = s.Partitions
	}
	return &mysqlSession{session, db}, nil
}

type mysqlSession struct {
	*rheoSession
	*mysqlDatabase
}

// Close implements Session.
func (s *mysqlSession) Close() error { return closeAll(nil, s.rheoSession, s.mysqlDatabase) }

// mysqlDatabase belongs to one subject.
type mysqlDatabase struct {
	pool *sql.DB
	name string
}

// openMySQL creates a database, which Close drops.
func openMySQL(ctx context.Context, server Server) (*mysqlDatabase, error) {
	dsn, err := server(ctx)
	if err != nil {
		return nil, err
	}
	admin, err := sql.Open("mysql", dsn)
	if err != nil {
		return nil, err
	}
	d := &mysqlDatabase{name: fmt.Sprint("rheo_bench_", databases.Add(1))}
	_, err = admin.ExecContext(ctx, "CREATE DATABASE "+d.name)
	if err := closeAll(err, admin); err != nil {
		return nil, err
	}
	if d.pool, err = sql.Open("mysql", dsn+d.name+"?interpolateParams=true"); err != nil { // saves the yardsticks a round trip
		return nil, err
	}
	d.pool.SetMaxOpenConns(poolSize)
	d.pool.SetMaxIdleConns(poolSize)
	return d, nil
}

// Close drops the database, and ends the connections.
func (d *mysqlDatabase) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), dropPatience)
	defer cancel()
	_, err := d.pool.ExecContext(ctx, "DROP DATABASE "+d.name)
	return closeAll(err, d.pool)
}

// LogPosition implements writesAhead, with the redo log of InnoDB.
func (d *mysqlDatabase) LogPosition(ctx context.Context) (at int64, err error) {
	const show = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Innodb_lsn_current', 'Innodb_redo_log_current_lsn')" // MariaDB, MySQL
	err = d.pool.QueryRowContext(ctx, show).Scan(new(string), &at)
	return at, err
}

func (d *mysqlDatabase) waitUntilSettled(ctx context.Context, query string) error {
	return pollWhile(ctx, func(left *bool) error { return d.pool.QueryRowContext(ctx, query).Scan(left) })
}
