package sqlitetest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/storetest"
)

// TestErrorsTellTheTruth lets each statement of each change fail in turn. If the error does not say that the outcome is unknown, nothing
// may have changed, and the next attempt must succeed.
func TestErrorsTellTheTruth(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	changes := map[string]func(context.Context, *scene) error{
		"create schema": func(ctx context.Context, s *scene) error {
			return newStore(s.T, s.faulty, &sqlitestore.Options{Prefix: "other_"}).EnsureSchema(ctx)
		},
		"change stream": func(ctx context.Context, s *scene) error {
			return s.store.EnsureStream(ctx, s.leased[0].Stream, rheo.StreamConfig{MaxEvents: 10})
		},
		"change group": func(ctx context.Context, s *scene) error {
			return s.store.EnsureGroup(ctx, s.leased[0].Stream, s.leased[0].Group, rheo.GroupConfig{MaxAttempts: 7}, nil)
		},
		"keep alive": func(ctx context.Context, s *scene) error {
			return s.store.KeepAlive(ctx, []store.GroupName{{Stream: s.leased[0].Stream, Group: s.leased[0].Group}})
		},
		"trim": func(ctx context.Context, s *scene) error {
			_, err := s.store.Trim(ctx, store.TrimRequest{Stream: s.leased[0].Stream, Through: []int64{3, 7}, Limit: 100})
			return err
		},
		"erase": func(ctx context.Context, s *scene) error {
			ranges := map[int][]store.Range{0: {{From: 2, To: 4}}, 1: {{From: 1, To: 3}}}
			_, err := s.store.Erase(ctx, store.EraseRequest{Stream: s.leased[0].Stream, Ranges: ranges})
			return err
		},
		"delete stream": func(ctx context.Context, s *scene) error { return s.store.DeleteStream(ctx, s.leased[0].Stream) },
		"delete group": func(ctx context.Context, s *scene) error {
			return s.store.DeleteGroup(ctx, s.leased[0].Stream, s.leased[0].Group)
		},
	}
	for name, change := range storetest.Changes() {
		changes[name] = func(ctx context.Context, s *scene) error { return change(ctx, s.store, s.leased) }
	}
	for name, change := range changes {
		for _, fault := range []fault{failBefore, failAfter, cancelBefore, cancelAfter} {
			t.Run(fmt.Sprint(name, ", ", fault), func(t *testing.T) {
				t.Parallel()
				failures := 0
				for s := newScene(t); s.disturbChange(failures+1, fault, change); failures++ {
					if s.spent {
						s = newScene(t)
					}
				}
				if failures < 3 {
					t.Errorf("only %d statements have failed", failures)
				}
			})
		}
	}
}

// scene is a store that is ready for all changes.
type scene struct {
	*testing.T
	store         *sqlitestore.Store
	faulty, clean *sql.DB
	faults        *faultyDriver
	leased        []*rheo.Delivery
	spent         bool // the change has happened
}

// disturbChange makes a change with a fault in its n-th statement, and checks the error. It returns false if there are fewer
// statements.
func (s *scene) disturbChange(n int, fault fault, change func(context.Context, *scene) error) bool {
	s.Helper()
	s.awaitWriter()
	before := s.dump(s.clean)
	query, err := s.disturb(n, fault, func(ctx context.Context) error { return change(ctx, s) })
	s.awaitWriter()
	changed := s.dump(s.clean) != before
	if !errors.Is(err, rheo.ErrAmbiguous) && changed != (err == nil) || query == "" && err != nil {
		s.Fatalf("%s %q, the error is %v, changed: %t", fault, query, err, changed)
	}
	s.spent = changed
	return query != ""
}

// awaitWriter waits until the store's writer has returned its connection. A cancelled call can return before that, and
// the next call would then join a transaction that has already begun, and so have fewer statements.
func (s *scene) awaitWriter() {
	s.Helper()
	await.Until(s.T, "the writer is idle", func() bool { return s.faulty.Stats().InUse == 0 })
}

// TestFailedCallInTx is the same in your transaction. There, each error means that the transaction is as before.
func TestFailedCallInTx(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"append", "settle"} {
		for _, fault := range []fault{failBefore, cancelBefore, cancelAfter} {
			t.Run(fmt.Sprint(name, ", ", fault), func(t *testing.T) {
				t.Parallel()
				s := newScene(t)
				tx, err := s.faulty.BeginTx(t.Context(), nil)
				s.noError(err)
				defer tx.Rollback() //nolint:errcheck // the test is over
				bound, err := sqlitestore.SQLTx(tx).Bind(s.store)
				s.noError(err)
				for n, done := 1, false; !done; n++ {
					before := s.dump(tx)
					query, err := s.disturb(n, fault, func(ctx context.Context) error {
						return storetest.Changes()[name](ctx, bound, s.leased)
					})
					if changed := s.dump(tx) != before; (err == nil) != changed {
						t.Fatalf("%s %q, the error is %v, changed: %t", fault, query, err, changed)
					}
					done = err == nil
				}
			})
		}
	}
}

func newScene(t *testing.T) *scene {
	t.Helper()
	path, clock := newPath(t), storetest.NewClock()
	s := &scene{T: t, clean: mattnWAL.open(t, path)}
	s.faulty, s.faults = openFaulty(t, path)
	s.store = newStore(t, s.faulty, &sqlitestore.Options{Clock: clock})
	s.noError(s.store.EnsureSchema(t.Context()))
	s.leased = storetest.PrepareChanges(t, s.store, clock)
	return s
}

func (s *scene) noError(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// fault is what happens to a statement.
type fault string

const (
	failBefore   fault = "a failure before"
	failAfter    fault = "a failure after"
	cancelBefore fault = "the end of the context before"
	cancelAfter  fault = "the end of the context after"
)

// disturb calls f with a fault in its n-th statement. It returns the statement, or "" if there are fewer.
func (s *scene) disturb(n int, what fault, f func(context.Context) error) (disturbed string, err error) {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	var count atomic.Int64
	var query atomic.Value
	s.faults.observe(func(text string, ran bool) error {
		if ran != (what == failAfter || what == cancelAfter) || count.Add(1) != int64(n) {
			return nil
		}
		query.Store(text)
		if what == failBefore || what == failAfter {
			return errBrokenDisk
		}
		cancel()
		return nil
	})
	defer s.faults.stop()
	err = f(ctx)
	disturbed, _ = query.Load().(string)
	return disturbed, err
}

// dump returns everything in the database.
func (s *scene) dump(from interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
},
) string {
	s.Helper()
	var all strings.Builder
	read := func(query string, use func(row []any)) {
		s.Helper()
		rows, err := from.QueryContext(s.Context(), query)
		s.noError(err)
		defer rows.Close()
		columns, err := rows.Columns()
		s.noError(err)
		for rows.Next() {
			row, dest := make([]any, len(columns)), make([]any, len(columns))
			for i := range row {
				dest[i] = &row[i]
			}
			s.noError(rows.Scan(dest...))
			use(row)
		}
		s.noError(rows.Err())
	}
	var tables []string
	read("SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY name", func(row []any) { tables = append(tables, row[0].(string)) })
	for _, table := range tables {
		fmt.Fprintln(&all, table)
		read("SELECT * FROM "+table+" ORDER BY 1, 2", func(row []any) { fmt.Fprintln(&all, row...) })
	}
	return all.String()
}
