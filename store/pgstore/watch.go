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

	"github.com/rheo-go/rheo/store/storekit"
)

// To get new events to consumers without waiting for a poll, an appending process sends a notification (notice.go), and
// each process with consumers listens on a dedicated connection. Notifications are only an optimization: if that
// connection breaks, consumers poll until it is back.

func (p *pgStore) startListener() {
	if p.err == nil && !p.options.WithoutNotify {
		p.listen.Do(func() {
			failures := storekit.NewListenerLog(p.options.Logger)
			listen := func(ctx context.Context) error { return p.receiveNotifications(ctx, failures) }
			p.life.Go(func() { failures.Reconnect(p.life.Context(), listen) })
		})
	}
}

// callTimeout limits the store's background calls, so that an unresponsive server can't block them forever.
const callTimeout = 3 * time.Second

// receiveNotifications listens on a dedicated connection until the connection is lost, or until the channel changes
// because a restore has recreated the tables.
func (p *pgStore) receiveNotifications(ctx context.Context, failures *storekit.FailureLog) error {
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
	var repeats []string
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
		repeats = p.hear(n, repeats)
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

// hear delivers a notification to the watchers that it concerns. Each JSON notice is followed by plain-text copies for
// earlier releases. hear returns those payloads, so that the next call can skip them as repeats. This relies on
// PostgreSQL delivering a transaction's notifications in order, with no others in between.
func (p *pgStore) hear(notification *pgconn.Notification, repeats []string) []string {
	payload := notification.Payload
	if len(repeats) > 0 && repeats[0] == payload {
		return repeats[1:]
	}
	var n notice
	encoded, isNotice := strings.CutPrefix(payload, noticePrefix)
	if !isNotice || json.Unmarshal([]byte(encoded), &n) != nil {
		p.hearPlainHint(payload)
		return nil
	}
	if notification.Channel == p.names.sharedChannel() {
		n.dropPromises()
	}
	w := p.watches.find(n.Stream)
	if w != nil && n.From != p.id {
		w.hear(&n)
	}
	return n.listPlainHints()
}

func (p *pgStore) hearPlainHint(payload string) {
	stream, isStaged := strings.CutPrefix(payload, stagedHint)
	if !isStaged {
		stream = strings.TrimPrefix(payload, eventsHint) // a payload without a prefix also announces events
	}
	w := p.watches.find(stream)
	switch {
	case w == nil:
	case isStaged:
		w.mover.hearStaged()
	default:
		w.hear(&notice{WakesAll: true})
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

// listenStatement listens on the store's own channel, and on the one that earlier releases notify.
func (p *pgStore) listenStatement(channel string) string {
	listen := "LISTEN " + pgx.Identifier{p.names.sharedChannel()}.Sanitize() + "; LISTEN " + pgx.Identifier{channel}.Sanitize()
	// Fail on a former primary, where no notification would ever arrive.
	return p.sql("check_primary") + "; " + listen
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
