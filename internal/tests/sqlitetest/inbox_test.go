package sqlitetest_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// shortLeases is a store whose events soon come back after a process was killed.
type shortLeases struct{ rheo.Store }

func (s shortLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration = 600 * time.Millisecond
	return c
}

// openEffects opens a database beside the one of the store, with the table of the inbox and a table of effects.
func openEffects(ctx context.Context, s setting, path string) (*sql.DB, error) {
	db, err := sql.Open(s.driver, s.dataSourceName(path+"-effects"))
	if err != nil {
		return nil, err
	}
	_, err = db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS effects (event TEXT)")
	return db, errors.Join(err, inbox.EnsureTable(ctx, db))
}

func writeEffect(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ any) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO effects VALUES (?)", d.ID)
	return err
}

// runInboxVictim commits the effects of a few events, and then waits to be killed before it can acknowledge them.
func runInboxVictim(ctx context.Context, p *process) error {
	s, _ := findSetting(os.Getenv(settingVariable))
	db, err := openEffects(ctx, s, os.Getenv(fileVariable))
	if err != nil {
		return err
	}
	defer db.Close()
	handle := inbox.HandleSQLTx(db, writeEffect)
	group := rheo.New(shortLeases{p.store}, nil).Stream(p.stream.Name()).Group(p.group.Name())
	return rheo.NewConsumer(group, func(ctx context.Context, d *rheo.Delivery) error {
		if err := handle(ctx, d); err != nil {
			return err
		}
		if err := p.print("committed"); err != nil {
			return err
		}
		<-ctx.Done()
		return nil
	}, &rheo.ConsumerOptions{Concurrency: inboxVictims}).Run(ctx)
}

const inboxVictims = 4

// TestInboxAfterKill kills a process between the commits of its handlers and the acknowledgements.
func TestInboxAfterKill(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r, path := newShared(t, s)
			const events = 10
			for i := range events {
				if _, err := r.stream.Append(t.Context(), newEvent(fmt.Sprint(i))); err != nil {
					t.Fatal(err)
				}
			}
			killInboxVictim(t, s, path)
			db, err := openEffects(t.Context(), s, path)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			if n := len(readEffects(t, db)); n != inboxVictims {
				t.Fatalf("%d effects before the kill, want %d", n, inboxVictims)
			}
			if info, err := r.group.Info(t.Context()); err != nil || info.Unfinished != events {
				t.Fatalf("%d events are not finished, want all %d; %v", info.Unfinished, events, err)
			}
			group := rheo.New(shortLeases{r.store}, nil).Stream(r.stream.Name()).Group(r.group.Name())
			consumeAll(t, group, inbox.HandleSQLTx(db, writeEffect))
			if effects := readEffects(t, db); len(effects) != events || len(slices.Compact(effects)) != events {
				t.Errorf("effects: %v, want each of %d once", effects, events)
			}
		})
	}
}

func killInboxVictim(t *testing.T, s setting, path string) {
	t.Helper()
	cmd := newProcess(t, s, "inbox victim", path, "victim")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for range inboxVictims {
		if !lines.Scan() {
			t.Error("the process has ended too early")
		}
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Error(err)
	}
	_ = cmd.Wait() // it was killed
}

// consumeAll runs a consumer until all events are finished.
func consumeAll(t *testing.T, group *rheo.Group, handler rheo.Handler) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- rheo.NewConsumer(group, handler, nil).Run(ctx) }()
	await.Until(t, "all events are finished", func() bool {
		info, err := group.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return info.Unfinished == 0
	})
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// readEffects returns the IDs of the events that have had their effect, sorted.
func readEffects(t *testing.T, db *sql.DB) (events []string) {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), "SELECT event FROM effects ORDER BY event")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var event string
		if err := rows.Scan(&event); err != nil {
			t.Fatal(err)
		}
		events = append(events, event)
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return events
}

// TestInboxAndReplay replays an event. It has its effect again only if its note was deleted.
func TestInboxAndReplay(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			db, err := openEffects(ctx, s, newPath(t))
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			group := newMemoryGroup(t, "1", "2")
			var handled atomic.Int64
			handler := inbox.HandleSQLTx(db, func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload any) error {
				handled.Add(1)
				return writeEffect(ctx, tx, d, payload)
			})
			replay := func(want ...string) {
				t.Helper()
				if _, err := group.Replay(ctx, rheo.Filter{IDs: []string{"1", "2"}}); err != nil {
					t.Fatal(err)
				}
				consumeAll(t, group, handler)
				if effects := readEffects(t, db); !slices.Equal(effects, want) || int(handled.Load()) != len(want) {
					t.Errorf("effects: %v, want %v; %d calls of the handler", effects, want, handled.Load())
				}
			}
			replay("1", "2")
			replay("1", "2")
			const forget = "DELETE FROM rheo_inbox WHERE stream = 'orders' AND consumer_group = 'billing' AND event_id = '2'"
			if _, err := db.ExecContext(ctx, forget); err != nil {
				t.Fatal(err)
			}
			replay("1", "2", "2")
			if n, err := inbox.RemoveOld(ctx, db, time.Hour); err != nil || n != 0 {
				t.Errorf("RemoveOld has removed %d new notes; %v", n, err)
			}
			if n, err := inbox.RemoveOld(ctx, db, -time.Hour); err != nil || n != 2 {
				t.Errorf("RemoveOld has removed %d notes, want 2; %v", n, err)
			}
			replay("1", "1", "2", "2", "2")
		})
	}
}

func newMemoryGroup(t *testing.T, events ...string) *rheo.Group {
	t.Helper()
	stream, err := rheo.New(memstore.New(nil), nil).EnsureStream(t.Context(), "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	group, err := stream.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range events {
		if _, err := stream.Append(t.Context(), newEvent(id)); err != nil {
			t.Fatal(err)
		}
	}
	return group
}

// TestInboxBatch handles the largest batch in one transaction, and passes what is no transaction.
func TestInboxBatch(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			db, err := openEffects(ctx, s, newPath(t))
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			events := make([]string, store.MaxBatch)
			for i := range events {
				events[i] = fmt.Sprint(i)
			}
			group := newMemoryGroup(t, events...)
			receiver := rheo.NewReceiver(group, &rheo.ReceiverOptions{MaxInFlight: store.MaxBatch})
			defer receiver.Close()
			batch, err := receiver.Receive(ctx, store.MaxBatch)
			if err != nil || len(batch) != store.MaxBatch {
				t.Fatalf("received %d events; %v", len(batch), err)
			}
			expectError(t, "a database", rheo.AckTx(ctx, inbox.SQLTx(db), batch...), rheo.ErrInvalid, "pass what Begin has returned")
			expectError(t, "nil", rheo.AckTx(ctx, inbox.SQLTx(nil), batch...), rheo.ErrInvalid, "must not be nil")
			for _, wantErr := range []bool{false, true} {
				tx, err := db.BeginTx(ctx, nil)
				if err != nil {
					t.Fatal(err)
				}
				err = rheo.AckTx(ctx, inbox.SQLTx(tx), batch...)
				if (err != nil) != wantErr {
					t.Errorf("AckTx: %v", err)
				}
				err = group.Stream().AppendTx(ctx, inbox.SQLTx(tx), newEvent("other"))
				expectError(t, "AppendTx", err, rheo.ErrUnsupported, "can only acknowledge")
				if err := tx.Commit(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// TestInboxTellsEventsApart notes the same ID in several streams, groups and partitions.
func TestInboxTellsEventsApart(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db, err := openEffects(ctx, mattnWAL, newPath(t))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	noter, _ := inbox.SQLTx(tx).(interface {
		NoteEvents(ctx context.Context, stream, group string, events []observe.Event) ([]bool, error)
	})
	events := []observe.Event{{ID: "e", Partition: 0}, {ID: "e", Partition: 1}, {ID: "e", Partition: 2}}
	for _, stream := range []string{"orders", "refunds"} {
		for _, group := range []string{"billing", "mail"} {
			for _, want := range [][]bool{{false}, {true, false, false}, {true, true, true}} {
				isRepeated, err := noter.NoteEvents(ctx, stream, group, events[:len(want)])
				if err != nil || !slices.Equal(isRepeated, want) {
					t.Errorf("repeated in %s of %s: %v, want %v; %v", group, stream, isRepeated, want, err)
				}
			}
		}
	}
}
