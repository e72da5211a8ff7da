package pgstore

import (
	"context"
	"hash/crc32"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/pgstore/internal/rotation"
)

// Users' transactions stage their events in the pending table, and a mover puts them into the log after the commit. On
// a busy stream, those transactions send no notifications (see tx_append.go), so one process has to poll. Package
// rotation picks that process, and always picks the same one because the ticket is constant. That process learns of the
// events first, so its own consumers get them without a notification.

const (
	// busyTime is how long a mover polls continuously after hearing that the stream is busy.
	busyTime = 3 * busyNoticeInterval / 2
	// On a quiet stream, polling backs off from minMoveBackoff to maxMoveBackoff, and then stops.
	minMoveBackoff = 20 * time.Millisecond
	maxMoveBackoff = time.Second
	longestMove    = 50 * time.Millisecond // longest interval between batched moves; see awaitBatch
)

// mover moves a stream's staged events into the log in the background, while the stream has watchers in this process.
// Calls that can't wait for it use stream.mover instead (see newCallMover). Both run pgStore.moveStaged.
type mover struct {
	life    *storeparts.Lifetime
	step    func(context.Context) (moved, error)
	member  *rotation.Member
	ticket  uint64 // differs per stream, to spread the streams over the processes
	wakeUps chan struct{}

	mu         sync.Mutex
	isRunning  bool
	isStopped  bool
	notifiedAt time.Time
	busyUntil  time.Time
}

func (p *pgStore) newMover(name string) *mover {
	m := &mover{life: &p.life, ticket: uint64(crc32.ChecksumIEEE([]byte(name))), wakeUps: make(chan struct{}, 1)}
	m.member = p.joinRotation(name, moversName, m.wake)
	m.step = func(ctx context.Context) (moved, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		s, err := p.findStream(ctx, name)
		if err != nil {
			return moved{}, err
		}
		return p.moveStaged(ctx, s, false)
	}
	return m
}

// isMoverPolling reports whether some process is known to be polling for the stream's staged events.
func (p *pgStore) isMoverPolling(stream string) bool {
	w := p.watches.find(stream)
	return w != nil && w.mover.isServed()
}

func (m *mover) stop() {
	m.member.Stop()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isStopped = true
}

// hearStaged handles a notification about staged events. Every process receives it, and the rotation picks one.
func (m *mover) hearStaged() {
	m.mu.Lock()
	m.notifiedAt = time.Now()
	m.mu.Unlock()
	m.member.Call(m.ticket, 1)
}

func (m *mover) hearBusy() {
	m.mu.Lock()
	m.busyUntil = time.Now().Add(busyTime)
	m.mu.Unlock()
	m.hearStaged()
}

func (m *mover) hearReport(from uint64, r rotation.Report) {
	m.member.Hear(from, r)
	if r.Share == 0 && m.isServed() { // the sender is leaving, so the next mover takes over the polling
		m.member.Call(m.ticket, 1)
	}
}

// isServed reports whether the last notification is recent enough that some process must still be polling.
func (m *mover) isServed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.notifiedAt) < maxMoveBackoff/2
}

// wake makes this process move the staged events. It never blocks.
func (m *mover) wake() {
	m.mu.Lock()
	m.addWakeUp()
	mustStart := !m.isRunning
	m.isRunning = true
	m.mu.Unlock()
	if mustStart {
		m.life.Go(m.run)
	}
}

func (m *mover) addWakeUp() {
	select {
	case m.wakeUps <- struct{}{}:
	default:
	}
}

func (m *mover) run() {
	ctx := m.life.Context()
	backoff := minMoveBackoff
	for mustPoll := true; ctx.Err() == nil && m.keepRunning(mustPoll); {
		select {
		case <-m.wakeUps:
			backoff = minMoveBackoff
		case <-time.After(m.choosePollDelay(backoff)):
			backoff *= 2
		case <-ctx.Done():
			return
		}
		began := time.Now()
		result, err := m.takeStep(ctx)
		if result.Last < result.Newest {
			m.addWakeUp()
			continue
		}
		if result.events > 0 || result.IsBusy || m.isBusy() {
			backoff = minMoveBackoff
		}
		// Stop polling after an error; a fetch will hit the same error and report it.
		mustPoll = err == nil && backoff <= maxMoveBackoff && m.member.IsFirst(m.ticket)
		awaitBatch(ctx, began, result.events, longestMove)
	}
}

func (m *mover) keepRunning(mustPoll bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isRunning = !m.isStopped && (mustPoll || len(m.wakeUps) > 0)
	return m.isRunning
}

func (m *mover) isBusy() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Now().Before(m.busyUntil)
}

func (m *mover) choosePollDelay(backoff time.Duration) time.Duration {
	if m.isBusy() {
		return 0
	}
	return backoff
}

func (m *mover) takeStep(ctx context.Context) (moved, error) {
	end := m.member.Begin()
	result, err := m.step(ctx)
	if err != nil {
		end(rotation.Result{Left: 1})
	} else {
		end(rotation.Result{Room: 1, IsPaced: true})
	}
	return result, err
}

// wakeMover wakes the stream's mover, if the stream has watchers in this process.
func (p *pgStore) wakeMover(name string) {
	w := p.watches.find(name)
	if w != nil {
		w.mover.wake()
	}
}
