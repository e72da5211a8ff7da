package jobstest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheotest"
)

// pageSize is the most rows or keys that one of the table's statements covers.
const pageSize = 200

func (b *testbed) eraseKeys(keys ...string) int64 {
	b.t.Helper()
	erased, err := b.EraseKeys(b.t.Context(), keys...)
	must(b.t, err)
	return erased
}

func (b *testbed) erase(filter rheo.Filter) int64 {
	b.t.Helper()
	erased, err := b.Erase(b.t.Context(), filter)
	must(b.t, err)
	return erased
}

// eraseOnlyEvents erases events while the table is out of reach.
func (b *testbed) eraseOnlyEvents(filter rheo.Filter) {
	b.t.Helper()
	b.renameColumn("attempts", "hidden")
	erased, err := b.Stream().Erase(b.t.Context(), filter)
	expectError(b.t, err, rheo.ErrRefused, "the events are erased, but")
	expect(b.t, erased > 0, true)
	b.renameColumn("hidden", "attempts")
}

// renameColumn reads the table first, because SQLite would look for the column in the connection's cached schema.
func (b *testbed) renameColumn(from, to string) {
	b.t.Helper()
	conn, err := b.db.Conn(b.t.Context())
	must(b.t, err)
	defer func() { must(b.t, conn.Close()) }()
	var rows int
	must(b.t, conn.QueryRowContext(b.t.Context(), "SELECT count(*) FROM rheo_jobs").Scan(&rows))
	_, err = conn.ExecContext(b.t.Context(), "ALTER TABLE rheo_jobs RENAME COLUMN "+from+" TO "+to)
	must(b.t, err)
}

// The jobs are delayed, so that only the table can tell which rows match.
func TestEraseReachesEveryPage(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		keys := make([]string, pageSize+1)
		for i := range keys {
			keys[i] = fmt.Sprint("secret-", i)
		}
		must(t, b.inTx(t.Context(), func(insert insertFunc) (err error) {
			for _, key := range keys {
				_, _, insertErr := insert(Export.New(key, ""), time.Hour)
				err = errors.Join(err, insertErr)
			}
			return err
		}))
		b.insert(Import.New("", "secret"), time.Hour)
		expect(t, b.erase(rheo.Filter{Types: []string{Import.Name()}}), 1) // the first page has no match
		expect(t, b.eraseKeys(keys...), pageSize+1)
		expect(t, b.countSecrets(), 0)
	})
}

func TestEraseByTheIDOfAnEventThatIsGone(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		filter := rheo.Filter{IDs: []string{b.append(Export.New("secret", "secret"))[0].ID}}
		b.drain(succeed)
		b.eraseOnlyEvents(filter)
		expect(b.t, b.erase(filter), 1)
		expect(b.t, b.countSecrets(), 0)
	})
}

func TestEraseLeavesOtherStreamsAlone(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		other := b.newQueue("other", "workers", nil, nil, nil)
		id := other.insertNew("alice")
		expect(b.t, b.eraseKeys("alice"), 0)
		expect(b.t, b.erase(rheo.Filter{Types: []string{Export.Name()}}), 0)
		expect(b.t, other.describe(id), "queued/0")
	})
}

// The handler returns before it has heard of the erasure.
func TestNoOutcomeRefillsAnErasedRow(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		for _, result := range []error{nil, errors.New("secret"), rheo.Reject(errors.New("secret")), rheo.Release(0)} {
			id := b.insertNew("secret")
			must(b.t, b.deliver(b.fetch(), func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				expect(b.t, b.eraseKeys("secret"), 1)
				expect(b.t, b.describe(id), "running/1")
				jobs.SetResult(ctx, "secret")
				return result
			}))
			expect(b.t, b.countSecrets(), 0)
		}
	})
}

func TestEraseBetweenTheFetchAndTheStart(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		q := b.newQueue("two", "workers", &rheo.StreamConfig{Partitions: 2}, nil, nil)
		appendTo := func(partition int, key string) {
			_, err := q.Stream().AppendTo(t.Context(), partition, Export.New(key, ""))
			must(t, err)
		}
		appendTo(0, "finished") // so that the partitions differ
		q.drain(succeed)
		for _, add := range []func(){
			func() { appendTo(1, "secret") },
			func() { q.insertNew("secret") },
			func() { q.cancel(q.insertNew("secret")) },
		} {
			add()
			d := q.fetch()
			q.eraseKeys("secret")
			q.removeOld(0) // the row stays until its event has been skipped
			must(t, q.deliver(d, q.mustNotRun))
			expect(t, q.countSecrets(), 0)
		}
	})
}

// Another process, which knows nothing of package jobs, erases the events after retention has removed them.
func TestStreamErasesJobsByEveryFilter(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		at := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
		where := func(field string, value any) rheo.Filter { return withCondition(field, "=", value).Filter }
		filters := []rheo.Filter{
			{Keys: []string{"secret"}},
			{IDs: []string{"special"}},
			{Types: []string{Import.Name()}},
			{Before: at.Add(time.Second)},
			where("payload", "secret"),
			where("metadata.tenant", "secret"),
			where("timestamp", at),
			where("sequence", 1),
			where("id", "special"),
		}
		for i, filter := range filters {
			name := fmt.Sprint("short-", i)
			q := b.newQueue(name, "workers", &rheo.StreamConfig{MaxEvents: 1}, nil, nil)
			event := Import.New("secret", "secret")
			event.Metadata = map[string]string{"tenant": "secret"}
			event.Timestamp = at
			if len(filter.IDs) > 0 || i == len(filters)-1 {
				event.ID = "special"
				q.append(event)
			} else {
				q.insert(event, 0)
			}
			other := q.insert(Export.New("bob", "kept"), 0)
			leak := func(ctx context.Context, d *rheo.Delivery, _ string) error {
				if d.Attempt == 1 {
					return rheo.RetryAfter(0, errors.New("secret"))
				}
				return succeedWith("secret")(ctx)
			}
			stop := q.run(q.app, rheo.Route(q.handle(Import, leak, rheo.Policy{}), q.handle(Export, succeed, rheo.Policy{})), nil)
			q.awaitGroup("0 unfinished, 0 dead")
			stop()
			_, err := q.Stream().Trim(ctx)
			must(t, err)
			expect(t, b.countSecrets(), 1)

			erased, err := b.openClient("").Stream(name).Erase(ctx, filter)
			must(t, err)
			expect(t, erased, 0)
			if b.countSecrets() > 0 || q.get(other).Args != `"kept"` {
				t.Fatalf("the filter %+v has left %d secrets, and the other job is %+v", filter, b.countSecrets(), q.get(other))
			}
		}
	})
}

func (b *testbed) renameTable(from, to string) {
	b.t.Helper()
	b.exec("ALTER TABLE " + from + " RENAME TO " + to)
	if b.kind == "mysql" {
		b.exec("ALTER TABLE " + from + "_keys RENAME TO " + to + "_keys")
	}
}

func TestDeleteRemovesTheJobs(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		other := b.newQueue("other", "workers", nil, nil, nil)
		kept := other.insertNew("bob")
		b.insertNew("secret-1")
		b.drain(succeed)
		b.insert(unique("secret-2"), time.Hour)
		b.append(Export.New("secret", "secret"))
		late := b.fetch()

		expect(t, b.eraseKeys("nobody"), 0) // from now on, the client doesn't look for new tables
		b.renameTable("rheo_jobs", "away")
		err := b.Stream().Delete(ctx)
		expectError(t, err, rheo.ErrRefused, "the events are erased, but the stream stays")
		expectText(t, fmt.Sprint(err), "away has jobs of this stream")
		expect(t, len(rheotest.Events(t, b.Stream(), rheo.Filter{})), 0)
		b.renameTable("away", "rheo_jobs")

		must(t, b.openClient("").Stream("jobs").Delete(ctx))
		expect(t, b.deliver(late, b.mustNotRun) == nil, false)
		expect(t, b.count("rheo_jobs"), 1)
		expect(t, other.describe(kept), "queued/0")
		_, _, err = b.Insert(ctx, unique("secret"), 0)
		expectError(t, err, rheo.ErrNotFound, "")

		// The table follows its stream, as appends do.
		stream, err := b.openClient("").EnsureStream(ctx, "jobs", nil)
		must(t, err)
		_, err = stream.EnsureGroup(ctx, "workers", nil)
		must(t, err)
		id := b.insertNew("secret-2")
		b.expectKeyTaken("secret-2", id)
		expect(t, b.listRuns(), "secret-2")
		_, err = stream.EraseKeys(ctx, "secret-2")
		must(t, err)
		expect(t, b.countSecrets(), 0)
	})
}

func TestDroppedTableBlocksNoErasure(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		b.insertNew("secret")
		b.exec("DROP TABLE rheo_jobs")
		erased, err := b.Stream().EraseKeys(b.t.Context(), "secret")
		must(b.t, err)
		expect(b.t, erased, 1)
		must(b.t, b.Stream().Delete(b.t.Context()))
	})
}
