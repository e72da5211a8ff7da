package dbpool

import (
	"errors"
	"sync"
	"time"
)

// A refused event keeps its attempt, so its retry backoff never grows. A thousand such events would each be retried
// every second, and each retry would ask a server that is already in trouble for a new connection.
//
// A pool therefore counts its consecutive refusals. Beyond the first few, only one handler per connectInterval asks
// the server, and the others get the same answer without waiting. Each refusal also lengthens the retry delay, which
// thus grows to about a fifth of the outage: after a minute and 600 refusals, events are retried every 12 seconds.

const (
	// freeRefusals lets a brief refusal pass without affecting any other handler.
	freeRefusals    = 10
	connectInterval = 100 * time.Millisecond
	delayPerRefusal = connectInterval / 5
	// longestDelay limits how long events keep waiting once the server is back.
	longestDelay = 30 * time.Second
)

// refusals tracks a pool's consecutive failures to connect. The zero value is ready to use.
type refusals struct {
	mu         sync.Mutex
	count      int
	latest     error
	admittedAt time.Time
	openTxs    int // of handlers
	txEndedAt  time.Time
}

// admit returns nil if a handler may ask the server for a connection, or else the latest refusal.
func (r *refusals) admit() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count >= freeRefusals && time.Since(r.admittedAt) < connectInterval {
		return r.latest
	}
	r.admittedAt = time.Now()
	return nil
}

// add counts a refusal, and returns it with its [RetryDelay].
func (r *refusals) add(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count++
	r.latest = &refusalError{cause: err, delay: min(time.Duration(r.count)*delayPerRefusal, longestDelay)}
	return r.latest
}

func (r *refusals) noteConnection() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count = 0
	r.latest = nil
}

// noteTx records that a handler has begun its transaction. Call end after the transaction has ended.
func (r *refusals) noteTx() (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.openTxs++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.openTxs--
		r.txEndedAt = time.Now()
	}
}

// hasWorkingConnection reports whether a handler is in a transaction, or has only just left one.
func (r *refusals) hasWorkingConnection() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.openTxs > 0 || time.Since(r.txEndedAt) < time.Second
}

type refusalError struct {
	cause error
	delay time.Duration
}

func (e *refusalError) Error() string { return e.cause.Error() }
func (e *refusalError) Unwrap() error { return e.cause }

// RetryDelay returns how long an event should wait if its handler has failed because of a refused connection. For any
// other error, it returns 0.
func RetryDelay(err error) time.Duration {
	var refusal *refusalError
	if errors.As(err, &refusal) {
		return refusal.delay
	}
	return 0
}
