package pgstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// To get new events to consumers without waiting for a poll, an appending process sends a notification (notice.go), and
// each process with consumers listens on a dedicated connection. Notifications are only an optimization: if that
// connection breaks, consumers poll until it is back.

func (p *pgStore) startListener() {
	if p.err == nil && !p.options.WithoutNotify {
		p.listen.Do(func() {
			failures := storeparts.NewListenerLog(p.options.Logger)
			listen := func(ctx context.Context) error { return p.receiveNotifications(ctx, failures) }
			p.life.Go(func() { failures.Reconnect(p.life.Context(), listen) })
		})
	}
}

// callTimeout limits the store's background calls, so that an unresponsive server can't block them forever.
const callTimeout = 3 * time.Second

// receiveNotifications listens on a dedicated connection until the connection is lost, or until the channel changes
// because a restore has recreated the tables.
func (p *pgStore) receiveNotifications(ctx context.Context, failures *storeparts.FailureLog) error {
	channel, err := p.findChannel(ctx)
	if err != nil {
		return err
	}
	p.notifier.channel.Store(&channel)
	listen := p.listenStatement(channel)
	conn, closeConn, err := p.connectListener(ctx)
	if err != nil {
		return err
	}
	defer closeConn()
	if err := startListening(ctx, conn, listen); err != nil {
		return err
	}
	failures.NoteSuccess(ctx)
	p.watches.wakeAll() // notifications may have been missed while disconnected
	for *p.notifier.channel.Load() == channel {
		n, err := waitForNotification(ctx, conn)
		if err != nil {
			return err
		}
		if n == nil {
			// Repeating LISTEN has no effect, but checks that the connection is alive.
			if err := startListening(ctx, conn, listen); err != nil {
				return err
			}
			continue
		}
		p.hear(n.Payload)
	}
	return nil
}

func (p *pgStore) connectListener(ctx context.Context) (conn *pgx.Conn, closeConn func(), err error) {
	if p.options.ConnectListener == nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		conn, err = p.pool.connect(ctx)
		return conn, func() { p.pool.closeDetached(conn) }, err
	}
	const patience = 15 * time.Second // the connector may have to fetch a password first
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err = p.options.ConnectListener.Connect(ctx)
	if err == nil && conn == nil {
		err = errors.New("it has returned no connection")
	}
	if err != nil {
		return nil, nil, fmt.Errorf("call Options.ConnectListener: %w", err)
	}
	return conn, func() { closeInBackground(&p.life, conn) }, nil
}

// hear delivers a notification to the watchers that it concerns.
func (p *pgStore) hear(payload string) {
	if stream, ok := strings.CutPrefix(payload, stagedHint); ok {
		w := p.watches.find(stream)
		if w != nil {
			w.mover.hearStaged()
		}
		return
	}
	var n notice
	encoded, isNotice := strings.CutPrefix(payload, noticePrefix)
	if !isNotice || json.Unmarshal([]byte(encoded), &n) != nil {
		return
	}
	// A store has already heard its own notices, but its test notification must come back from the server.
	isHeard := n.From == p.id && n.Stream != probeStream
	w := p.watches.find(n.Stream)
	if w != nil && !isHeard {
		w.hear(&n)
	}
}

func (p *pgStore) findChannel(ctx context.Context) (channel string, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("channel"), p.names.quoteName("pending")).QueryRow(scanRow(new(bool), &channel))
	})
	return channel, err
}

// listenStatement fails on a former primary, where no notification would ever arrive.
func (p *pgStore) listenStatement(channel string) string {
	return p.sql("check_primary") + "; LISTEN " + pgx.Identifier{channel}.Sanitize()
}

func startListening(ctx context.Context, conn *pgx.Conn, listen string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return conn.PgConn().Exec(ctx, listen).Close()
}

// waitForNotification returns the next notification, or nil if none arrives within 5 seconds.
func waitForNotification(ctx context.Context, conn *pgx.Conn) (*pgconn.Notification, error) {
	const quiet = 5 * time.Second
	waiting, cancel := context.WithTimeout(ctx, quiet)
	defer cancel()
	n, err := conn.WaitForNotification(waiting)
	if err != nil && ctx.Err() == nil && waiting.Err() != nil {
		return nil, nil
	}
	return n, err
}
