package crashload

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
)

// AwaitProgress waits until each of the first n processes has appended and acknowledged more events.
func (l *Load) AwaitProgress(n int) {
	l.t.Helper()
	for _, p := range l.processes[:n] {
		appends := p.appends.Load() + 25
		settles := p.settles.Load() + 10
		l.waitUntil("a process makes progress", func() bool {
			return p.appends.Load() >= appends && p.settles.Load() >= settles
		})
	}
}

// CheckNothingLost stops the load and lets its groups finish. If the store has lost a confirmed acknowledgement, the
// event is redelivered, which fails the test. The log must have no gaps, and must contain each confirmed event exactly
// once, at its confirmed position.
func (l *Load) CheckNothingLost() {
	l.t.Helper()
	l.Stop()
	p := l.processes[0]
	stream := rheo.New(p.store, nil).Stream(Stream)
	hasFinished := func(group string) bool {
		info, err := stream.Group(group).Info(l.t.Context())
		return err == nil && info.Lag == 0
	}
	l.waitUntil("all events are acknowledged", func() bool { return !l.acknowledgeEvents(p) && hasFinished(FetchedGroup) })
	if l.hasConsumer {
		l.waitUntil("the consumer has finished all events", func() bool { return hasFinished(ConsumedGroup) })
	}

	info, err := stream.Info(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	inLog := make(map[string]*rheo.Event)
	for partition := range info.First {
		events := l.readPartition(p.store, partition)
		for i := range events {
			e := &events[i]
			if e.Sequence != int64(i+1) {
				l.t.Fatalf("partition %d: sequence %d, want %d", partition, e.Sequence, i+1)
			}
			if inLog[e.ID] != nil {
				l.t.Errorf("%s is in the log twice", e.ID)
			}
			inLog[e.ID] = e
		}
	}
	for id, want := range l.appended {
		got := inLog[id]
		if got == nil || got.Partition != want.Partition || got.Sequence != want.Sequence {
			l.t.Errorf("the store has confirmed %+v, but the log has %+v", want, got)
		}
	}
	l.t.Logf("%d events in the log; %d appends and %d acknowledgements confirmed", len(inLog), len(l.appended), len(l.acknowledged))
}

func (l *Load) readPartition(s rheo.Store, partition int) []rheo.Event {
	l.t.Helper()
	var events []rheo.Event
	r := store.ReadRequest{Stream: Stream, Partition: partition, Limit: store.MaxBatch}
	for {
		page, err := s.Read(l.t.Context(), r)
		if err != nil {
			l.t.Fatal(err)
		}
		if len(page) == 0 {
			return events
		}
		events = append(events, page...)
		r.After = page[len(page)-1].Sequence
	}
}

func (l *Load) waitUntil(what string, isTrue func() bool) {
	l.t.Helper()
	await.Until(l.t, what, func() bool { return l.t.Failed() || isTrue() })
	if l.t.Failed() {
		l.t.Fatalf("gave up waiting until %s", what)
	}
}
