package storeparts

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Assigning a sequence number requires the partition's lock, which the user's transaction must not hold until it
// commits. AppendTx therefore only stages its events, by writing them to the rheo_pending table. After the commit, the
// store moves them into the log in a short transaction of its own, called a step. The Mover decides when to run a step.
//
//	09:00:00.000  the user's transaction stages an event and commits
//	09:00:00.020  a step moves that event, and any others committed in the meantime
//	09:00:00.021  consumers are notified and fetch the events

// The maximum number of events and bytes that a [Mover] moves in one step. The last event may exceed the byte limit.
const (
	MaxMovedEvents = 500
	MaxMovedBytes  = 4 << 20
)

const (
	moveInterval    = 20 * time.Millisecond // the pause between steps on a busy stream
	crowdedInterval = 50 * time.Millisecond // the time between steps while each moves many events
	maxMoveInterval = time.Second           // beyond this backoff the mover exits, and consumers' polls take over
	moveTimeout     = 3 * time.Second
)

// Moved is the result of one step. It identifies staged events by the serial numbers that the database assigned on
// arrival.
type Moved struct {
	Last   int64 // the serial of the last event moved, or 0
	Newest int64 // at least the serial of the newest committed event still staged; Last if there is none
	IsBusy bool  // nothing was moved, because another process holds the lock
}

// MoveStep moves a stream's oldest staged events in one transaction, and wakes the watchers. If wait is false, it must
// not wait for another process that is moving events.
type MoveStep func(ctx context.Context, wait bool) (Moved, error)

// Mover assigns sequence numbers to a stream's staged events by moving them into its log. An event is staged from
// the time its transaction commits until it has a sequence number. A Mover is safe for concurrent use.
//
// A background goroutine moves events as they arrive, as long as the stream has watchers in this process. On a
// quiet stream it reacts to each Hint immediately. On a busy one it collects events for 20ms, or up to 50ms if
// there are many, so that they share a step, a fetch and a settlement. When events stop arriving, it backs off and
// eventually exits.
type Mover struct {
	life     *Lifetime
	watchers *Hub
	step     MoveStep
	stepLock Mutex // makes concurrent calls wait here, instead of each tying up a pooled connection
	hints    chan struct{}
	pace     Pace

	begunSteps atomic.Int64 // how many steps MoveAll has begun
	lastStep   finishedStep // the last of them that succeeded; guarded by stepLock

	mu        sync.Mutex
	isRunning bool
}

// NewMover returns a mover for one stream.
func NewMover(life *Lifetime, watchers *Hub, step MoveStep) *Mover {
	return &Mover{life: life, watchers: watchers, step: step, stepLock: NewMutex(), hints: make(chan struct{}, 1)}
}

// finishedStep is the result of a step, with its position among the steps of MoveAll.
type finishedStep struct {
	Moved
	number int64
}

// MoveAll blocks until every event committed before the call is in the log. One step serves all the calls that were
// waiting when it began.
func (m *Mover) MoveAll(ctx context.Context) error {
	newest := int64(math.MaxInt64)
	after := m.begunSteps.Load()
	for {
		step, err := m.shareStep(ctx, after)
		if err != nil {
			return err
		}
		newest = min(newest, step.Newest)
		if step.Last >= newest {
			return nil
		}
		after = step.number
	}
}

// shareStep returns a step whose number is above after. It runs one only if no other call has done so. A failure is not
// shared, because it may come from the context of the call that ran the step.
func (m *Mover) shareStep(ctx context.Context, after int64) (finishedStep, error) {
	if err := m.stepLock.Lock(ctx); err != nil {
		return finishedStep{}, err
	}
	defer m.stepLock.Unlock()
	if m.lastStep.number > after {
		return m.lastStep, nil
	}
	number := m.begunSteps.Add(1)
	moved, err := m.step(ctx, true)
	if err != nil {
		return finishedStep{}, err
	}
	m.lastStep = finishedStep{Moved: moved, number: number}
	return m.lastStep, nil
}

// MoveForRead moves the staged events that a read has noticed, and reports whether the read should be repeated. If
// ctx comes from [store.AllowPending], it runs at most one step and does not wait for other movers. Otherwise it
// moves all staged events.
func (m *Mover) MoveForRead(ctx context.Context) (again bool, err error) {
	if !store.AllowsPending(ctx) {
		return true, m.MoveAll(ctx)
	}
	m.mu.Lock()
	isRunning := m.isRunning
	m.mu.Unlock()
	if !isRunning {
		// Run one step here so that the caller sees any error. The background goroutine would just exit silently.
		moved, err := m.tryStep(ctx)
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

// Hint signals that there are staged events, or that there will be some soon. It never blocks, and does nothing if
// the stream has no watchers.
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

// wait sleeps for the delay, and reports whether Hint was called. Unless the stream is busy, a call to Hint ends the
// sleep early.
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
