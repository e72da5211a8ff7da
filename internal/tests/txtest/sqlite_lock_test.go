package txtest_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// lockedSQLite is a database whose only handler holds the write lock. The store waits for that lock in simulated time.
type lockedSQLite struct {
	txs  rheo.Transactor[*sql.Tx]
	seen *rheo.Stream
	logs bytes.Buffer // of the store
}

// handleLocked calls handle for one event. If handle returns an error, the event is not retried.
func handleLocked(t *testing.T, busyTimeout string, handle func(ctx context.Context, l *lockedSQLite, d *rheo.Delivery) error) {
	t.Helper()
	l := new(lockedSQLite)
	db := driver{registered: "sqlite3"}.openForTest(t, "file:"+t.TempDir()+"/rheo.db?_journal_mode=WAL&_synchronous=FULL&_txlock=immediate&_busy_timeout="+busyTimeout)
	s := sqlitestore.New(db, &sqlitestore.Options{Logger: slog.New(slog.NewTextHandler(&l.logs, nil))})
	defer func() { must(t, s.Close()) }()
	must(t, s.EnsureSchema(t.Context()))
	client := rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	orders, err := client.EnsureStream(t.Context(), "orders", nil)
	must(t, err)
	l.seen, err = client.EnsureStream(t.Context(), "seen", nil)
	must(t, err)
	l.txs = rheo.NewTransactor(db, db.BeginTx, nil)
	group, err := orders.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{MaxAttempts: 1})
	must(t, err)
	_, err = orders.Append(t.Context(), rheo.Event{})
	must(t, err)
	result, err := rheo.NewConsumer(group, func(ctx context.Context, d *rheo.Delivery) error { return handle(ctx, l, d) }, nil).Drain(t.Context())
	must(t, err)
	if result.Failed > 0 {
		t.Errorf("the handler failed: %+v", result)
	}
}

func TestSQLiteWriteWaitsForHandler(t *testing.T) {
	t.Parallel()
	type derive func(context.Context) (context.Context, context.CancelFunc)
	detach := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithoutCancel(ctx), func() {}
	}
	limit := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, time.Minute)
	}
	for name, c := range map[string]struct {
		derive      derive
		busyTimeout string
		holds       time.Duration // how long the handler keeps the lock
		warns       bool
	}{
		"with the handler's context": {context.WithCancel, "5000", 4 * time.Second, false},
		"without a busy timeout":     {context.WithCancel, "0", 4 * time.Second, false},
		"with a long busy timeout":   {context.WithCancel, "9000", 8 * time.Second, false},
		"detached":                   {detach, "5000", 4 * time.Second, false},
		"detached, past the timeout": {detach, "5000", 6 * time.Second, true},
		"until its own deadline":     {limit, "5000", 6 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				handleLocked(t, c.busyTimeout, func(ctx context.Context, l *lockedSQLite, d *rheo.Delivery) error {
					appending, cancel := c.derive(ctx)
					defer cancel()
					var background sync.WaitGroup
					var appendErr error
					err := l.txs.Run(ctx, func(*sql.Tx) error {
						background.Go(func() { _, appendErr = l.seen.Append(appending, rheo.Event{}) })
						time.Sleep(c.holds)
						return nil
					}, d)
					background.Wait()
					if appendErr != nil || strings.Contains(l.logs.String(), saysLocked) != c.warns {
						t.Errorf("the append returned %v, and the store logged %q", appendErr, l.logs.String())
					}
					return err
				})
			})
		})
	}
}

func TestSQLiteNamesWriteInsideHandler(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		handleLocked(t, "10", func(ctx context.Context, l *lockedSQLite, d *rheo.Delivery) error {
			err := l.txs.Run(ctx, func(*sql.Tx) error {
				_, appendErr := l.seen.Append(ctx, rheo.Event{})
				_, ensureErr := l.seen.EnsureGroup(ctx, "new", nil)
				nestedErr := l.txs.Run(ctx, func(*sql.Tx) error { return nil })
				for err, says := range map[error]string{appendErr: saysLocked, ensureErr: saysLocked, nestedErr: saysNested} {
					if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), says) {
						t.Errorf("got %v, want %q", err, says)
					}
				}
				short, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				_, err := l.seen.Append(short, rheo.Event{})
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), saysLocked) {
					t.Errorf("got %v after the deadline, want %q", err, saysLocked)
				}
				return nil
			}, d)
			info, infoErr := l.seen.Info(ctx)
			if infoErr != nil || info.Events != 0 {
				t.Errorf("the refused append has stored %d events: %v", info.Events, infoErr)
			}
			return err
		})
	})
}
