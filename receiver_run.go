package rheo

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A receiver uses the same fetch loop, renewer and settler as a consumer (runtime.go). Only the demand differs: each
// call of Receive adds a request to a queue, and the loop fetches as many events as the waiting requests want. If two
// callers wait for 100 and 50 events, it fetches up to 150.

// receiverRun is the work of a [Receiver] between its first Receive and Close. It fetches only what a caller waits for.
type receiverRun struct {
	*run
	ended chan struct{} // closed when all goroutines have ended

	mu       sync.Mutex
	requests []*request // those who wait first get events first
	closed   bool       // no caller can settle any more
}

// request is a call of Receive that waits.
type request struct {
	limit int
	reply chan reply // has room for one
}

type reply struct {
	leases []*heldLease
	err    error
}

func startReceiverRun(ctx context.Context, g *Group, h *health, maxInFlight int, leaseDuration time.Duration) *receiverRun {
	ctx, r := newRun(ctx, g, h, maxInFlight, leaseDuration)
	rr := &receiverRun{run: r, ended: make(chan struct{})}
	_ = g.stream.client.addRun(ctx, r) // refuses only consumers
	go rr.serveCallers(ctx)
	return rr
}

func (r *receiverRun) serveCallers(ctx context.Context) {
	defer close(r.ended)
	defer r.client.removeRun(r.run)
	lasting := context.WithoutCancel(ctx)
	fetching, endFetching := letFinish(ctx)
	defer endFetching()
	r.health.reset(errStarting)
	r.report.sendNotice(lasting, observe.Started, nil)
	endLeaseWork := r.startLeaseWork(lasting)
	for !r.isStopping() {
		if r.countWanted() == 0 {
			r.wait(waitFor{room: true}, nil)
			continue
		}
		err := r.readConfig(ctx)
		if err == nil && !r.isStopping() {
			err = r.fetchEvents(fetching, r)
		}
		if err != nil {
			r.failRequests(err)
		}
	}
	r.report.sendNotice(lasting, observe.Stopping, nil)
	r.giveBackAll()
	endLeaseWork()
	r.health.setStopped(nil)
	r.report.sendNotice(lasting, observe.Stopped, nil)
}

// close stops the run and waits until it has ended.
func (r *receiverRun) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.stop()
	<-r.ended
}

// giveBackAll gives back all events that no caller has settled.
func (r *receiverRun) giveBackAll() {
	var batch []queuedSettlement
	for _, l := range r.leases.list() {
		if l.takeAway(errReceiverClosed) {
			batch = append(batch, queuedSettlement{lease: l, decision: decision{outcome: store.Release}})
		}
	}
	r.settler.submitBatch(batch...)
}

// receive waits for events of this caller.
func (r *receiverRun) receive(ctx context.Context, limit int) ([]*heldLease, error) {
	q := r.addRequest(limit)
	select {
	case got := <-q.reply:
		return got.leases, got.err
	case <-ctx.Done():
	case <-r.stopping:
	}
	if !r.removeRequest(q) { // it has got its reply just now
		got := <-q.reply
		return got.leases, got.err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return nil, errReceiverClosed
}

func (r *receiverRun) addRequest(limit int) *request {
	q := &request{limit: limit, reply: make(chan reply, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests = append(r.requests, q)
	trySend(r.wakeups.room)
	return q
}

// removeRequest returns false if the request has its reply.
func (r *receiverRun) removeRequest(q *request) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.requests, q)
	if i < 0 {
		return false
	}
	r.requests = slices.Delete(r.requests, i, i+1)
	return true
}

// failRequests returns an error to all callers that wait.
func (r *receiverRun) failRequests(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range r.requests {
		q.reply <- reply{err: err}
	}
	r.requests = nil
}

// countWanted implements [dispatcher]. It returns how many events the callers wait for. If order matters, only the first
// caller counts, because the events of one partition or key must go to one caller.
func (r *receiverRun) countWanted() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted := 0
	for _, q := range r.requests {
		wanted += q.limit
		if r.config.Load() != nil && r.hasOrdering() {
			break
		}
	}
	return min(wanted, r.leases.countFree(), store.MaxBatch)
}

// hasFreeHandler implements [dispatcher]. It reports whether a caller waits for events.
func (r *receiverRun) hasFreeHandler() bool { return r.countWanted() > 0 }

// dispatch implements [dispatcher]. It gives back the events that nobody waits for any more.
func (r *receiverRun) dispatch(batches [][]*heldLease) {
	r.settler.releaseUnstarted(r.passToCallers(slices.Concat(batches...)))
}

// passToCallers passes the leases to the calls of Receive that wait, and returns the rest.
func (r *receiverRun) passToCallers(leases []*heldLease) (left []*heldLease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(leases) > 0 && len(r.requests) > 0 {
		q := r.requests[0]
		r.requests = slices.Delete(r.requests, 0, 1)
		n := min(q.limit, len(leases))
		q.reply <- reply{leases: leases[:n:n]}
		leases = leases[n:]
		if r.hasOrdering() {
			break
		}
	}
	return leases
}

// settleDeliveries settles deliveries of this run and waits for the store.
func (r *receiverRun) settleDeliveries(ctx context.Context, outcome error, deliveries []*Delivery) error {
	errs, err := splitErrors(outcome, len(deliveries))
	if err != nil {
		return err
	}
	decisions := make([]decision, len(deliveries))
	for i, d := range deliveries {
		decisions[i] = decisionFor(errs[i], d.held, r.retryDelays())
	}
	call, err := r.submitSettlements(deliveries, decisions)
	if err != nil {
		return err
	}
	results, err := call.wait(ctx)
	if err != nil {
		return err
	}
	return joinReasons(results)
}

// submitSettlements passes decisions to the settler, unless the run is closed.
func (r *receiverRun) submitSettlements(deliveries []*Delivery, decisions []decision) (*settleCall, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, errReceiverClosed
	}
	call := newSettleCall(len(deliveries))
	batch := make([]queuedSettlement, 0, len(deliveries))
	for i, d := range deliveries {
		l := d.held
		if !l.decideOutcome() { // the caller settles it again, or it was lost: the store knows
			l = &heldLease{run: l.run, lease: l.lease, event: l.event, storedText: l.storedText}
		}
		batch = append(batch, queuedSettlement{lease: l, decision: decisions[i], caller: call, index: i})
		if decisions[i].comesAgain() {
			batch = append(batch, releaseBehind(l)...)
		}
	}
	r.settler.submitBatch(batch...)
	return call, nil
}

// releaseBehind gives back the events behind one that comes again, if order matters.
func releaseBehind(l *heldLease) (batch []queuedSettlement) {
	l.failBatch()
	for _, behind := range l.batch.remainingLeases() {
		if behind.event.Sequence > l.event.Sequence && behind.takeAway(errBlocked) {
			batch = append(batch, queuedSettlement{lease: behind, decision: decision{outcome: store.Release}})
		}
	}
	return batch
}
