package mysqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// The append holds partition 0 and waits for partition 1. The server would keep that lock for a day.
func TestAbandonedCallFreesItsLocks(t *testing.T) {
	p := newProcess(t, newDatabase(t)+"?innodb_lock_wait_timeout=86400", nil)
	p.lockPartition(beginTx(t, p.db), 1)
	ctx, cancel := context.WithCancel(t.Context())
	result := p.startAppend(ctx, 0, 1)
	p.waitForStatement("FOR UPDATE", "")
	cancel()
	ended := time.Now()
	checkError(t, <-result, context.Canceled, "")
	p.appendTo(0)
	t.Logf("the next append was stored after %v", time.Since(ended))
	checkEqual(t, "events", len(p.readLog()), 1)
}

func (p *process) lockPartition(tx *sql.Tx, partition int) {
	p.tb.Helper()
	id := queryValue[int64](p.tb, p.db, "SELECT id FROM rheo_streams")
	execSQL(p.tb, tx, "SELECT 1 FROM rheo_partitions WHERE stream_id = ? AND part = ? FOR UPDATE", id, partition)
}

func (p *process) startAppend(ctx context.Context, partitions ...int) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := p.tryAppend(ctx, partitions...)
		result <- err
	}()
	return result
}

func TestLockTimeoutsAndDeadlocksReachNoCaller(t *testing.T) {
	dsn := newDatabase(t)
	p := newProcess(t, dsn+"?innodb_lock_wait_timeout=1", nil)
	tx := beginTx(t, openPool(t, dsn))
	execSQL(t, tx, "INSERT INTO rheo_deleted VALUES (1), (2), (3), (4), (5), (6), (7), (8)") // the server ends the smaller transaction
	p.lockPartition(tx, 1)
	result := p.startAppend(t.Context(), 0, 1)
	p.waitForStatement("FOR UPDATE", p.waitForStatement("FOR UPDATE", "")) // each try has another comment
	p.lockPartition(tx, 0)
	noError(t, tx.Rollback())
	noError(t, <-result)
	checkEqual(t, "events", len(p.readLog()), 2)
}

// The guide recommends wait_timeout for this case.
func TestServerEndsFrozenTransaction(t *testing.T) {
	dsn := newDatabase(t)
	p := newProcess(t, dsn, nil)
	p.appendTo(0)
	leases := p.fetchLeases(1)
	frozen := beginTx(t, openPool(t, dsn))
	noError(t, p.ackInTx(frozen, leases))
	execSQL(t, frozen, "SET wait_timeout = 1")
	await.Within(t, patience, "the lease can be released", func() bool { return p.settleIn(p.store, store.Release, leases) == nil })
	if frozen.Commit() == nil {
		t.Error("the transaction has committed after its lease had ended")
	}
}

// TestErrorsTellTheTruth cuts the connection before and after each round trip of a call. Unless the error is ErrAmbiguous, nothing may have
// changed.
func TestErrorsTellTheTruth(t *testing.T) {
	dsn := newDatabase(t)
	var p *process
	var proxy *testservers.Proxy
	other := newProcess(t, dsn, &mysqlstore.Options{Clock: storetest.NewClock()})
	describeState := func() string {
		groups, err := other.store.Groups(t.Context(), p.stream.Name())
		return fmt.Sprintf("%+v, %v", groups, err)
	}
	for name, call := range map[string]func([]store.Lease) error{
		"append":      func([]store.Lease) error { return <-p.startAppend(t.Context(), 0, 1) },
		"acknowledge": func(leases []store.Lease) error { return p.settleIn(p.store, store.Acknowledge, leases) },
		"reject":      func(leases []store.Lease) error { return p.settleIn(p.store, store.Reject, leases) },
		"seek":        func([]store.Lease) error { return p.store.Seek(t.Context(), p.stream.Name(), "g", []int64{2, 0}) },
		"fetch": func([]store.Lease) error {
			_, err := p.tryFetch(1)
			return err
		},
	} {
		for cut, succeeded := 0, false; !succeeded; cut++ {
			p, proxy = newProxiedProcess(t, dsn)
			p.db.SetMaxOpenConns(1) // so that the round trips of an append come one after the other
			p.useStream(fmt.Sprint(name, cut), false)
			p.appendTo(0, 0)
			leases, before := p.fetchLeases(1), describeState()
			proxy.CutAt(int64(1+cut/2), cut%2 == 1)
			err := call(leases)
			succeeded = err == nil
			hasChanged := describeState() != before
			if succeeded && cut > 0 && hasChanged || errors.Is(err, rheo.ErrAmbiguous) || errors.Is(err, rheo.ErrUnavailable) && !hasChanged {
				continue
			}
			t.Fatalf("%s, cut %d: changed %t, error %v", name, cut, hasChanged, err)
		}
	}
}

func TestLargeEvents(t *testing.T) {
	tier.Ordinary(t)
	p := newProcess(t, newDatabase(t), nil)
	limit := queryValue[int](t, p.db, "SELECT @@max_allowed_packet")
	ofSize := func(size int) rheo.Event { return rheo.Event{Payload: []byte(`"` + strings.Repeat("x", size) + `"`)} }
	_, err := p.stream.AppendTo(t.Context(), 0, ofSize(1), ofSize(limit*3/4))
	checkError(t, err, rheo.ErrRefused, "raise max_allowed_packet")
	stored, err := p.stream.AppendTo(t.Context(), 0, ofSize(limit*7/10), ofSize(limit/10))
	noError(t, err)
	checkEqual(t, "sequence", stored[1].Sequence, 2)
}

func TestHintsFromOtherProcesses(t *testing.T) {
	dsn := newDatabase(t)
	p, other := newProcess(t, dsn, nil), newProcess(t, dsn, nil)
	hints, stop := p.store.Notify("orders")
	defer stop()
	<-hints // of the first look
	other.appendTo(1)
	<-hints
	noError(t, other.store.Seek(t.Context(), "orders", "g", []int64{0, 0}))
	<-hints
	noError(t, other.appendInTx(rheo.Event{}).Commit())
	<-hints
}
