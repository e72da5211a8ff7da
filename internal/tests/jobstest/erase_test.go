package jobstest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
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
	onEachDatabase(t, func(b *testbed) {
		filter := rheo.Filter{IDs: []string{b.append(Export.New("secret", "secret"))[0].ID}}
		b.drain(succeed)
		_, err := b.Stream().Erase(b.t.Context(), filter)
		must(b.t, err)
		expect(b.t, b.erase(filter), 1)
		expect(b.t, b.countSecrets(), 0)
	})
}

func TestEraseLeavesOtherStreamsAlone(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		other := b.newQueue("other", "workers", nil, nil, nil).insertNew("alice")
		expect(b.t, b.eraseKeys("alice"), 0)
		expect(b.t, b.erase(rheo.Filter{Types: []string{Export.Name()}}), 0)
		expect(b.t, b.describe(other), "queued/0")
	})
}

// The handler returns before it has heard of the erasure.
func TestNoOutcomeRefillsAnErasedRow(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		for _, result := range []error{nil, errors.New("secret"), rheo.Reject(errors.New("secret")), rheo.Release(0)} {
			id := b.insertNew("secret")
			must(b.t, b.deliver(b.fetch(), func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				expect(b.t, b.eraseKeys("secret"), 1)
				b.expectKeyTaken("secret", id) // a twin must not run beside this handler
				jobs.SetResult(ctx, "secret")
				return result
			}))
			expect(b.t, b.countSecrets(), 0)
		}
	})
}

func TestEraseBetweenTheFetchAndTheStart(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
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
