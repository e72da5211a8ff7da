package database

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A pooler such as PgBouncer can run each transaction in a different server session. That can lose prepared statements,
// and the errors appear only under load, so this check detects such a pooler in advance.

// pooler describes a pooler's behavior. Clients can't query a pooler's mode, so probePooler finds out by experiment.
type pooler struct {
	sharesSessions  bool // a connection can switch server sessions between transactions
	losesStatements bool // prepared statements don't follow it to the new session
}

var errNoTransactions = errors.New("BEGIN is refused")

func (p *postgres) checkPooler(ctx context.Context, found *Findings) error {
	if err := p.tryListener(ctx); err != nil {
		found.Addf(Problem, "The listener gets no notifications at the address in rheo_listen: %v.", err).
			Advise("Name the primary server itself, or a pooler in session mode.", "")
	}
	var seen pooler
	err := p.admin.AcquireFunc(ctx, func(first *pgxpool.Conn) error {
		return p.admin.AcquireFunc(ctx, func(second *pgxpool.Conn) (err error) {
			const rounds = 5 // on a busy pooler, a single probe can miss by chance
			for round := 0; round < rounds && err == nil && !seen.sharesSessions; round++ {
				seen, err = probePooler(ctx, first.Conn(), second.Conn())
			}
			return err
		})
	})
	switch {
	case errors.Is(err, errNoTransactions):
		found.Addf(Problem, "Rheo needs transactions, but %v.", err).Advise("Set the pooler's mode to session or transaction.", "")
		return nil
	case err != nil:
		return err
	case !seen.sharesSessions:
		found.Otherwisef("There is none, or it is in session mode.")
		return nil
	}
	if seen.losesStatements && p.pool.Config().ConnConfig.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		found.Addf(Problem, "A pooler in transaction mode loses prepared statements, so calls fail at random.").
			Advise("Add default_query_exec_mode=exec to the URL, here and in your program. Or use session mode.", "")
	}
	if !p.options.WithoutNotify && p.options.ConnectListener == nil {
		found.Addf(Problem, "LISTEN does not work through a pooler in transaction mode, so consumers miss notifications.").
			Advise("Give the listener a direct connection: set ConnectListener in your program, and add rheo_listen=HOST:PORT to the URL here. "+
				"If there is none, set WithoutNotify and rheo_notify=off.", "")
	}
	found.Otherwisef("It is in transaction mode, and the URL is set up for that.")
	return nil
}

// tryListener checks that a notification sent through the pool reaches the listener, if the listener has a dedicated
// connection.
func (p *postgres) tryListener(ctx context.Context) error {
	if p.options.ConnectListener == nil {
		return nil
	}
	listener, err := p.options.ConnectListener.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close(ctx) }()
	channel := pgx.Identifier{"rheo_probe_" + rand.Text()}.Sanitize()
	if err := listener.PgConn().Exec(ctx, "LISTEN "+channel).Close(); err != nil {
		return err
	}
	if _, err := p.admin.Exec(ctx, "NOTIFY "+channel); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err = listener.WaitForNotification(waiting)
	if err != nil && waiting.Err() != nil {
		return errors.New("none has arrived within 3 seconds")
	}
	return err
}

// probePooler prepares a statement on the first connection, and then opens a transaction on the second. A pooler in
// transaction mode assigns that transaction the session that was just freed, which forces the first connection's next
// query into a different session.
func probePooler(ctx context.Context, first, second *pgx.Conn) (seen pooler, err error) {
	const askSession = "SELECT pg_backend_pid()"
	var before, after int
	if err := first.QueryRow(ctx, askSession).Scan(&before); err != nil {
		return seen, err
	}
	statement := "rheo_probe_" + rand.Text()
	if _, err := first.PgConn().Prepare(ctx, statement, askSession, nil); err != nil {
		return seen, err
	}
	tx, err := second.Begin(ctx)
	if _, refused := errors.AsType[*pgconn.PgError](err); refused {
		return seen, fmt.Errorf("%w: %w", errNoTransactions, err)
	} else if err != nil {
		return seen, err
	}
	defer func() { // the statement could be in either session
		err = errors.Join(err, first.PgConn().Deallocate(ctx, statement), second.PgConn().Deallocate(ctx, statement), tx.Rollback(ctx))
	}()
	if err := first.QueryRow(ctx, askSession).Scan(&after); err != nil {
		return seen, err
	}
	const codeNoStatement = "26000"
	_, err = first.PgConn().ExecPrepared(ctx, statement, nil, nil, nil).Close()
	if server, ok := errors.AsType[*pgconn.PgError](err); ok && server.Code == codeNoStatement {
		return pooler{sharesSessions: true, losesStatements: true}, nil
	}
	return pooler{sharesSessions: before != after}, err
}
