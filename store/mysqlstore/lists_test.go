package mysqlstore_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A statement lists at most 500 values, so a call with more needs several statements. In these tests, the last value is
// alone in the second statement.

const moreThanListed = 501

func TestTrimKeepsDeadLettersOfManyPartitions(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	var err error
	p.stream, err = p.client.EnsureStream(t.Context(), "wide", &rheo.StreamConfig{Partitions: moreThanListed})
	noError(t, err)
	group, err := p.stream.EnsureGroup(t.Context(), "g", nil)
	noError(t, err)
	last := moreThanListed - 1
	p.appendTo(last)
	noError(t, p.settleIn(p.store, store.Reject, p.fetchLeases(1)))
	partitions := make([]int, moreThanListed)
	through := make([]int64, moreThanListed)
	for i := range partitions {
		partitions[i] = i
		through[i] = 1
	}
	p.appendTo(partitions...)
	removed, err := p.store.Trim(t.Context(), store.TrimRequest{Stream: "wide", Through: through, Limit: store.MaxBatch})
	noError(t, err)
	checkEqual(t, "events removed", removed, moreThanListed)
	letters, err := rheo.Collect(group.DeadLetters(t.Context(), rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].Payload == nil {
		t.Errorf("the dead letters are %v, want one with its payload: %v", letters, err)
	}
}

// The last lease is in a partition of its own.
func TestSettlementFindsAckTxAmongManyLeases(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.appendTo(append(make([]int, moreThanListed-1), 1)...)
	leases := p.fetchLeases(moreThanListed)
	p.commitAck(slices.MaxFunc(leases, func(a, b store.Lease) int { return a.Partition - b.Partition }))
	checkError(t, p.settleIn(p.store, store.Retry, leases), rheo.ErrStaleLease, "")
	checkEqual(t, "unfinished events", p.describeGroup().Unfinished, moreThanListed-1)
}

func (p *process) scheduleMany() {
	p.tb.Helper()
	events := make([]rheo.ScheduledEvent, moreThanListed)
	for i := range events {
		events[i] = rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: rheo.Event{ID: strconv.Itoa(i), Key: "alice"}}
	}
	_, err := p.stream.Schedule(p.tb.Context(), events...)
	noError(p.tb, err)
}

func TestManyScheduledEventsAreMovedInOneCall(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.scheduleMany()
	events, err := rheo.Collect(p.stream.Scheduled(t.Context(), rheo.Filter{}))
	noError(t, err)
	_, err = p.store.AppendScheduled(t.Context(), p.stream.Name(), events)
	noError(t, err)
	checkEqual(t, "events in the log", len(p.readLog()), moreThanListed)
	checkEqual(t, "scheduled events", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_scheduled"), 0)
}

func TestManyScheduledEventsAreErased(t *testing.T) {
	p := newProcess(t, newDatabase(t), nil)
	p.scheduleMany()
	erased, err := p.stream.EraseKeys(t.Context(), "alice")
	noError(t, err)
	checkEqual(t, "events erased", erased, moreThanListed)
	checkEqual(t, "scheduled events", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_scheduled"), 0)
}
