package mysqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/observe"
)

// findRepeated notes events as rheo.AckTx does, and returns those that were noted before.
func findRepeated(ctx context.Context, tx *sql.Tx, ids ...string) (string, error) {
	events := make([]observe.Event, len(ids))
	for i, id := range ids {
		events[i].ID = id
	}
	noter, _ := inbox.SQLTx(tx).(interface {
		NoteEvents(ctx context.Context, stream, group string, events []observe.Event) ([]bool, error)
	})
	isRepeated, err := noter.NoteEvents(ctx, "orders", "billing", events)
	var repeated []string
	for i := range isRepeated {
		if isRepeated[i] {
			repeated = append(repeated, ids[i])
		}
	}
	return strings.Join(repeated, ","), err
}

// TestInbox checks that the inbox knows an event if and only if a transaction that noted it has committed.
func TestInbox(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), openPool(t, newDatabase(t))
	noError(t, inbox.EnsureTable(ctx, db))
	expectRepeated := func(end func(*sql.Tx) error, want string, ids ...string) {
		t.Helper()
		tx := beginTx(t, db)
		repeated, err := findRepeated(ctx, tx, ids...)
		noError(t, errors.Join(err, end(tx)))
		checkEqual(t, "repeated", repeated, want)
	}
	longest := strings.Repeat("x", 255)
	expectRepeated((*sql.Tx).Rollback, "", "e", "f")
	expectRepeated((*sql.Tx).Commit, "", "e", longest, "🙂")
	expectRepeated((*sql.Tx).Commit, "e,🙂,"+longest, "E", "e", "é", "e ", "f", "🙂", "🙃", longest)

	// The snapshot of the second transaction is older than the commit of the first.
	first, second := beginTx(t, db), beginTx(t, db)
	execSQL(t, second, "SELECT count(*) FROM rheo_inbox")
	_, err := findRepeated(ctx, first, "shared")
	noError(t, err)
	ended := make(chan string, 1)
	go func() {
		repeated, err := findRepeated(ctx, second, "own", "shared")
		ended <- fmt.Sprint(repeated, " ", errors.Join(err, second.Rollback()))
	}()
	noError(t, first.Commit())
	checkEqual(t, "repeated in the second transaction", <-ended, "shared <nil>")

	for _, step := range []struct {
		age  time.Duration
		want int64
	}{{time.Hour, 0}, {-time.Hour, 9}} {
		n, err := inbox.RemoveOld(ctx, db, step.age)
		noError(t, err)
		checkEqual(t, "removed notes", n, step.want)
	}
}

// TestInboxWithLimitedUser handles an event twice, as a user that cannot create tables.
func TestInboxWithLimitedUser(t *testing.T) {
	t.Parallel()
	ctx, server := t.Context(), testservers.MySQL(t)
	database := server.CreateDatabase(t)
	admin := openPool(t, server.DSN(database))
	execSQL(t, admin, "CREATE USER inbox_user@'127.0.0.1'")
	defer execSQL(t, admin, "DROP USER inbox_user@'127.0.0.1'")
	execSQL(t, admin, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+database+".* TO inbox_user@'127.0.0.1'")
	db := openPool(t, strings.Replace(server.DSN(database), "root", "inbox_user", 1))
	_, statement, _ := strings.Cut(fmt.Sprint(inbox.EnsureTable(ctx, db)), "run:\n")
	execSQL(t, admin, statement)
	noError(t, inbox.EnsureTable(ctx, db))

	stream, err := newProcess(t, newDatabase(t), nil).client.EnsureStream(ctx, "orders", nil) // in another database
	noError(t, err)
	group, err := stream.EnsureGroup(ctx, "billing", nil)
	noError(t, err)
	_, err = stream.Append(ctx, rheo.Event{})
	noError(t, err)
	receiver := rheo.NewReceiver(group, nil)
	defer receiver.Close()
	deliveries, err := receiver.Receive(ctx, 1)
	noError(t, err)
	effects := 0
	handler := inbox.HandleSQLTx(db, func(context.Context, *sql.Tx, *rheo.Delivery, *int) error {
		effects++
		return nil
	})
	noError(t, handler(ctx, deliveries[0]))
	if handler(ctx, deliveries[0]) == nil || effects != 1 {
		t.Errorf("the second call has succeeded, or there are %d effects", effects)
	}
}

// TestInboxTellsEventsApart notes the same ID in several streams, groups and partitions.
func TestInboxTellsEventsApart(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), openPool(t, newDatabase(t))
	noError(t, inbox.EnsureTable(ctx, db))
	tx := beginTx(t, db)
	defer func() { noError(t, tx.Rollback()) }()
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
