package storeparts

import "math/rand/v2"

// Every process in a group is notified of a new event, but only one of them needs to fetch it. This file prevents a
// thundering herd on stores where that process cannot tell the others without costing each of them a round trip.
//
// A group has a cursor in each partition, which advances when new events are fetched. A fetch counts as a loss if it
// finds that other processes have advanced the cursors. A process that keeps losing goes on standby, where it reacts to
// the notifications (see hints.go) for only one event in 32, so that a burst still wakes every process. It also keeps
// polling, which finds any events that the others leave. The first fetch that finds events ends the standby.
//
// The process that last advanced a cursor is never on standby, and so neither is a lone process.
// TestOneEventDoesNotWakeEveryProcess depends on this file.
const (
	lossesToStandBy = 3
	eventsPerAnswer = 32
	// lossesAfterFull is how many losses are ignored after a fetch that returned a full batch, which suggests that
	// there is more work than one process can do.
	lossesAfterFull = 40
)

// standby decides whether this process reacts to the notifications for one group.
type standby struct {
	losses     int   // losses since this process last advanced a cursor
	freeLosses int   // how many upcoming losses to ignore
	cursors    int64 // the sum of the cursors at the last fetch
	hasCursors bool  // false after our own fetch may have raised cursors, which must not count as a loss
	untilNext  int64 // on standby, how many more events until the process reacts to a notification
}

func newStandby() standby {
	// Start at a random point, so that processes that started together wake up for different events.
	return standby{untilNext: 1 + rand.Int64N(eventsPerAnswer)}
}

func (s *standby) isOn() bool { return s.losses >= lossesToStandBy }

func (s *standby) countEvents(events int64) (answers bool) {
	if !s.isOn() {
		return true
	}
	s.untilNext -= events
	if s.untilNext > 0 {
		return false
	}
	s.untilNext = eventsPerAnswer + s.untilNext%eventsPerAnswer
	return true
}

func (s *standby) noteCursors(sum int64) {
	isLoss := s.hasCursors && sum > s.cursors
	switch {
	case isLoss && s.freeLosses > 0:
		s.freeLosses--
	case isLoss:
		s.losses++
	}
	s.cursors = sum
	s.hasCursors = true
}

// noteWork ends the standby after a fetch that may have advanced a cursor.
func (s *standby) noteWork(isFull bool) {
	s.hasCursors = false
	s.losses = 0
	if isFull {
		s.freeLosses = lossesAfterFull
	}
}
