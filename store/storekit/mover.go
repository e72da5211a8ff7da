package storekit

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/rheo-go/rheo/store"
)

// An event gets its sequence under the lock of its partition, and your transaction must not hold that lock until it
// commits. So AppendTx only stages its events: it writes them to the table rheo_pending. After the commit, a short
// transaction of the store moves them into the log. The Mover decides when.
//
//	09:00:00.000  your transaction stages an event, and commits
//	09:00:00.020  a step moves it, and all others that were committed meanwhile
//	09:00:00.021  consumers get a hint, and fetch them

// One step of a [Mover] moves at most so many events and bytes. Its last event may exceed the bytes.
const (
	MaxMovedEvents = 500
	MaxMovedBytes  = 4 << 20
)

const (
	moveInterval    = 20 * time.Millisecond // between two steps in a busy stream
	crowdedInterval = 50 * time.Millisecond // from the start of one step to the next, if they move many events
	maxMoveInterval = time.Second           // then the polling of consumers takes over
	moveTimeout     = 3 * time.Second
)

// Moved is the result of one step. The numbers are those that the database has given to the staged events, in the order
// of their arrival.
type Moved struct {
	Last   int64 // the number of the last event that the step has moved, or 0
	Newest int64 // if committed events are left, at least the number of the newest one; otherwise Last
	IsBusy bool  // the step has done nothing, because another process has the lock
}

// MoveStep moves the oldest staged events of a stream in one transaction, and wakes the watchers. If wait is false, it
// must not wait for another process that moves events.
type MoveStep func(ctx context.Context, wait bool) (Moved, error)

// Mover moves the staged events of one stream to its log. An event is staged from the commit of the transaction that
// has appended it until it has a sequence.
//
// While the stream has watchers in this process and events arrive, a goroutine moves them. In a quiet stream it does so at each hint. In a
// busy one it collects them for 20ms, or for up to 50ms if there are many, so that they share a step, a fetch and a settlement. It looks less and
// less often when no more arrive, and then it ends. A Mover is safe for concurrent use.
type Mover struct {
	life     *Lifetime
	watchers *Hub
	step     MoveStep
	stepLock Mutex // calls wait here, and not on a connection of the pool
	hints    chan struct{}
	pace     Pace

	mu        sync.Mutex
	isRunning bool
}

// NewMover returns the mover of a stream.
func NewMover(life *Lifetime, watchers *Hub, step MoveStep) *Mover {
	return &Mover{life: life, watchers: watchers, step: step, stepLock: NewMutex(), hints: make(chan struct{}, 1)}
}

// MoveAll returns when the log has the events of all transactions that had committed before the call.
func (m *Mover) MoveAll(ctx context.Context) error {
	for newest := int64(math.MaxInt64); ; {
		if err := m.stepLock.Lock(ctx); err != nil {
			return err
		}
		moved, err := m.step(ctx, true)
		m.stepLock.Unlock()
		newest = min(newest, moved.Newest)
		if err != nil || moved.Last >= newest {
			return err
		}
	}
}

// MoveForRead is for a call that has read the log and has seen staged events. It reports whether the call should read
// again. If ctx comes from [store.AllowPending], it makes at most one step and waits for no other mover. Otherwise it
// moves all events.
func (m *Mover) MoveForRead(ctx context.Context) (again bool, err error) {
	if !store.AllowsPending(ctx) {
		return true, m.MoveAll(ctx)
	}
	m.mu.Lock()
	isRunning := m.isRunning
	m.mu.Unlock()
	if !isRunning {
		moved, err := m.tryStep(ctx) // an error ends the goroutine in silence, so this step shows it to the caller
		if err != nil {
			return false, err
		}
		again = !moved.IsBusy
	}
	m.Hint()
	return again, nil
}

func (m *Mover) tryStep(ctx context.Context) (Moved, error) {
	if !m.stepLock.TryLock() {
		return Moved{IsBusy: true}, nil
	}
	defer m.stepLock.Unlock()
	return m.step(ctx, false)
}

// Hint says that there are staged events, or that there will be some soon. It never blocks, and does nothing if the
// stream has no watchers.
func (m *Mover) Hint() {
	if !m.watchers.isWatched() {
		return
	}
	m.mu.Lock()
	select {
	case m.hints <- struct{}{}:
	default:
	}
	mustStart := !m.isRunning
	m.isRunning = true
	m.mu.Unlock()
	if mustStart {
		m.life.Go(m.run)
	}
}

func (m *Mover) run() {
	for {
		err := m.moveWhileEventsArrive(m.life.Context())
		m.mu.Lock()
		m.isRunning = err == nil && len(m.hints) > 0 && m.watchers.isWatched()
		isRunning := m.isRunning
		m.mu.Unlock()
		if !isRunning {
			return
		}
	}
}

func (m *Mover) moveWhileEventsArrive(ctx context.Context) error {
	const many = 20
	var before int64
	for delay, isBusy := moveInterval, false; delay <= maxMoveInterval && m.watchers.isWatched(); {
		isHinted, err := m.wait(ctx, delay, isBusy)
		if err != nil {
			return err
		}
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, moveTimeout)
		moved, err := m.tryStep(limited)
		cancel()
		switch {
		case err != nil:
			return err
		case moved.Last < moved.Newest:
			delay = 0
			isBusy = false
		case before > 0 && moved.Last >= before+many:
			delay = max(crowdedInterval-time.Since(began), moveInterval)
			isBusy = true
		case isHinted || moved.IsBusy || moved.Last > 0:
			delay = moveInterval
			isBusy = m.pace.Add(time.Now())
		default:
			delay = max(2*delay, moveInterval)
			isBusy = false
		}
		before = moved.Last
	}
	return nil
}

// wait returns after the delay. Unless the stream is busy, a hint ends it early.
func (m *Mover) wait(ctx context.Context, delay time.Duration, isBusy bool) (isHinted bool, err error) {
	hints := m.hints
	if isBusy {
		hints = nil
	}
	select {
	case <-hints:
		return true, nil
	case <-time.After(delay):
	case <-ctx.Done():
		return false, ctx.Err()
	}
	select {
	case <-m.hints:
		return true, nil
	default:
		return false, nil
	}
}
