package dashboard

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// rejectEvent creates a stream whose only event is a dead letter.
func (b *testbed) rejectEvent(stream string) {
	b.Helper()
	s := must(b.client.EnsureStream(b.Context(), stream, nil))
	must(s.Append(b.Context(), rheo.Event{}))
	receiver := rheo.NewReceiver(must(s.EnsureGroup(b.Context(), "billing", nil)), nil)
	err := receiver.Settle(b.Context(), rheo.Reject(errors.New("no address")), must(receiver.Receive(b.Context(), 1))...)
	if err := errors.Join(err, receiver.Close()); err != nil {
		b.Fatal(err)
	}
}

// letterCounter counts the calls that read dead letters.
type letterCounter struct {
	rheo.Store
	reads atomic.Int64
}

func (s *letterCounter) DeadLetters(ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	s.reads.Add(1)
	return s.Store.DeadLetters(ctx, stream, group, after, limit)
}

func TestOverviewOfManyStreams(t *testing.T) {
	withDashboard(t, func(b *testbed) {
		const tenants = maxTables + 20
		letters := &letterCounter{Store: b.store.Store}
		b.dashboard.Close()
		b.dashboard = New(rheo.New(letters, nil), nil)
		defer b.dashboard.Close()
		for i := range tenants - 1 {
			b.rejectEvent(fmt.Sprint("tenant-", i))
		}
		last := must(b.client.EnsureStream(b.Context(), "tenant-last", nil))
		must(last.EnsureGroup(b.Context(), "billing", nil))
		must(last.Append(b.Context(), rheo.Event{Timestamp: time.Now().Add(-time.Hour)}))
		b.pass(2 * time.Second)
		html := b.see("", "120 groups need attention", "and 20 more streams", `<a href="stream?stream=tenant-last">`)
		if n := strings.Count(html, `<tr class="stream">`); n != maxTables {
			t.Errorf("the page lists %d streams", n)
		}
		if letters.reads.Load() != maxProblems {
			t.Errorf("the page has read the dead letters of %d groups, and explains %d", letters.reads.Load(), maxProblems)
		}
		b.dashboard.Close() // it would read the store every minute
		b.pass(recently)
		b.dashboard = New(rheo.New(letters, nil), nil)
		defer b.dashboard.Close()
		b.see("")
		if letters.reads.Load() != maxProblems {
			t.Errorf("the page has read the dead letters of %d groups that have only old ones", letters.reads.Load()-maxProblems)
		}
	})
}
