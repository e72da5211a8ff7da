package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// Server returns the URL of a PostgreSQL server on which databases can be made.
type Server func(context.Context) (url string, err error)

// database belongs to one subject. Its name shows where it comes from, in case it is left over.
type database struct {
	pool *pgxpool.Pool
	drop func() error
}

var databases atomic.Int64

const (
	// poolSize is enough for 64 callers with a connection each, and one that listens.
	poolSize     = 66
	dropPatience = 30 * time.Second
)

// openDatabase makes a database, which Close drops.
func openDatabase(ctx context.Context, server Server) (*database, error) {
	admin, err := server(ctx)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("rheo_bench_%d_%d", time.Now().UnixNano(), databases.Add(1))
	if err := runStatement(ctx, admin, "CREATE DATABASE "+name); err != nil {
		return nil, err
	}
	d := &database{drop: func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dropPatience)
		defer cancel()
		return runStatement(ctx, admin, "DROP DATABASE "+name+" WITH (FORCE)")
	}}
	config, err := pgxpool.ParseConfig(admin)
	if err == nil {
		config.ConnConfig.Database = name
		config.MaxConns = poolSize
		d.pool, err = pgxpool.NewWithConfig(context.WithoutCancel(ctx), config)
	}
	if err != nil {
		return nil, closeAll(err, d)
	}
	return d, nil
}

// runStatement runs one statement on a connection of its own.
func runStatement(ctx context.Context, url, statement string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, statement)
	closed := conn.Close(ctx)
	if err == nil {
		err = closed
	}
	return err
}

// Close ends the connections, and drops the database.
func (d *database) Close() error {
	if d.pool != nil {
		d.pool.Close()
	}
	return d.drop()
}

// LogPosition implements writesAhead.
func (d *database) LogPosition(ctx context.Context) (at int64, err error) {
	err = d.pool.QueryRow(ctx, "SELECT (pg_current_wal_lsn() - '0/0')::bigint").Scan(&at)
	return at, err
}

// waitUntilSettled polls until the query returns false. The query asks whether anything is left to settle.
func (d *database) waitUntilSettled(ctx context.Context, query string) error {
	return pollWhile(ctx, func(left *bool) error { return d.pool.QueryRow(ctx, query).Scan(left) })
}

// pollWhile calls check until it sets its argument to false.
func pollWhile(ctx context.Context, check func(again *bool) error) error {
	poll := time.NewTicker(2 * time.Millisecond)
	defer poll.Stop()
	for {
		var again bool
		if err := check(&again); err != nil || !again {
			return err
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
