package sqlitetest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// A transaction borrows the pool's prepared statements, which database/sql keeps until the transaction ends.
func TestLongTransactionDoesNotGrow(t *testing.T) { //nolint:paralleltest // measures the heap
	tier.Ordinary(t)
	tier.NoRace(t)
	b := openBundle(t, moderncWAL, newPath(t), "immediate")
	tx := b.begin()
	appendAndMeasure := func(n int) int64 {
		for range n {
			b.noError(b.stream.AppendTx(t.Context(), sqlitestore.SQLTx(tx), rheo.Event{}))
		}
		runtime.GC()
		runtime.GC() // pooled and finalized objects survive the first collection
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		return int64(memory.HeapObjects)
	}
	const appends = 2000
	before := appendAndMeasure(10)
	growth := appendAndMeasure(appends) - before
	if growth > appends {
		t.Errorf("%d appends have left %d objects on the heap", appends, growth)
	}
}

// Two goroutines must not use one of the borrowed statements at once.
func TestGoroutinesShareTransaction(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		const appends = 100
		client := rheo.New(b.store, nil)
		var streams []*rheo.Stream
		for i := range 4 {
			stream, err := client.EnsureStream(b.Context(), fmt.Sprint("stream", i), nil)
			b.noError(err)
			streams = append(streams, stream)
		}
		tx := b.begin()
		var running sync.WaitGroup
		for _, stream := range streams {
			running.Go(func() {
				for range appends {
					if err := stream.AppendTx(b.Context(), sqlitestore.SQLTx(tx), rheo.Event{}); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		running.Wait()
		b.noError(tx.Commit())
		for _, stream := range streams {
			info, err := stream.Info(b.Context())
			if err != nil || info.Events != appends {
				b.Errorf("%s has %d events, want %d: %v", stream.Name(), info.Events, appends, err)
			}
		}
	})
}

// The second append uses statements that database/sql has closed along with the transaction.
func TestAppendAfterCommitSaysThatTheTransactionHasEnded(t *testing.T) {
	t.Parallel()
	eachSetting(t, func(b *bundle) {
		tx := b.begin()
		b.noError(b.stream.AppendTx(b.Context(), sqlitestore.SQLTx(tx), rheo.Event{}))
		b.noError(tx.Commit())
		err := b.stream.AppendTx(b.Context(), sqlitestore.SQLTx(tx), rheo.Event{})
		if !errors.Is(err, rheo.ErrInvalid) || !errors.Is(err, sql.ErrTxDone) {
			b.Errorf("got %v, want ErrInvalid and sql.ErrTxDone", err)
		}
	})
}
