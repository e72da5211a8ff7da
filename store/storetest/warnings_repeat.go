package storetest

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wrapped"
)

// Repeat warns about changes in the store between two of its rounds, such as someone cancelling its waiting event. Each
// round starts by calling Streams, so these cases make their changes from a hook in that call.

// tick is the interval between Repeat's events. While the store's clock is frozen, it is also the real time between
// rounds.
const tick = 20 * time.Millisecond

type hookedStore struct {
	rheo.Store
	rheo.Scheduler
	beforeStreams func()
}

func (h *hookedStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	h.beforeStreams()
	return h.Store.Streams(ctx, names...)
}

func (h *hookedStore) useStore(s rheo.Store) {
	h.Store = s
	h.Scheduler, _ = wrapped.As[rheo.Scheduler](s)
}

// repeatWithSteps runs Repeat until all the times have passed, and returns its warnings. It runs the next step at each
// round in which Repeat has an event waiting.
func (s *subject) repeatWithSteps(times timeList, steps ...func()) *warnings {
	s.Helper()
	hooked := new(hookedStore)
	hooked.useStore(s.store)
	hooked.beforeStreams = func() {
		info, err := s.stream.ScheduleInfo(s.Context())
		s.noError(err)
		if len(steps) == 0 || !info.Next.After(s.clock.Now()) {
			return
		}
		steps[0]()
		steps = steps[1:]
		hooked.useStore(s.store) // a restore may have replaced the store
	}
	client, w := newRecordingClient(hooked)
	s.noError(client.Stream(s.stream.Name()).Repeat(s.Context(), "tick", times, rheo.Event{}))
	equal(s, "steps that have not run", len(steps), 0)
	return w
}

func (s *subject) passTick() { s.clock.Advance(tick) }

func warnOfCancelledRepeat(s *subject) {
	s.createStream(1)
	cancel := func() { equal(s, "cancelled", s.cancel("", "tick"), true) }
	w := s.repeatWithSteps(timeList{s.timeAfter(tick)}, cancel, s.passTick)
	s.checkWarning(w, "the waiting event of Repeat was replaced or cancelled", "name=tick")
	equal(s, "events in the log", len(s.allIDs()), 1)
}

func warnOfSkippedTimes(s *subject) {
	s.createStream(1)
	appendAndTrim := func() {
		equal(s, "events appended", s.appendDueAfter(tick), 1)
		s.trimAll(1)
	}
	w := s.repeatWithSteps(timeList{s.timeAfter(tick)}, appendAndTrim)
	s.checkWarning(w, "occurrences of a recurring event are skipped", "count=1")
	equal(s, "events in the log", len(s.allIDs()), 0)
}

func warnOfLostTimes(s *subject) {
	s.createStream(1)
	restore := s.backUp()
	w := s.repeatWithSteps(timeList{s.timeAfter(tick), s.timeAfter(2 * tick)}, s.passTick, restore, s.passTick)
	s.checkWarning(w, "the database has lost recurring events", "count=1")
	equal(s, "events in the log", len(s.allIDs()), 2)
}
