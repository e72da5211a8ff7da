package jobstest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These are the steps of TestRandomModel that workers take. The test does a consumer's work itself: it fetches the events
// with a receiver, calls the table's handler, and settles the result. Each handler waits until a later step ends it.

type randomLeasedEvent struct {
	*rheo.Delivery
	job       *randomJob
	worker    *randomInstance
	receiver  *rheo.Receiver
	isStarted bool
}

// randomHandler is a call of the table's handler.
type randomHandler struct {
	*randomLeasedEvent
	withRun   *rheo.Delivery // as the handler has got it
	interrupt context.CancelCauseFunc
	ends      chan func(context.Context) error
	returned  chan error
}

func (l *randomLeasedEvent) isLost() bool { return l.job.lease != l }

func (p *randomPlay) findByEvent(id string) *randomJob {
	i := slices.IndexFunc(p.jobs, func(j *randomJob) bool { return j.event.ID == id })
	p.require(i >= 0, "the event %s belongs to no job", id)
	return p.jobs[i]
}

// fetchDue leases all events that are due, so that the model needn't know their order.
func (p *randomPlay) fetchDue() {
	worker := p.workers[p.random.IntN(len(p.workers))]
	for _, priority := range p.classes {
		p.fetchClass(worker, priority)
	}
}

func (p *randomPlay) fetchClass(worker *randomInstance, priority jobs.Priority) {
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	receiver := p.openReceiver(worker.groupFor(priority))
	for left := len(p.filter(func(j *randomJob) bool { return j.place == randomDue && j.priority == priority })); left > 0; {
		deliveries, err := receiver.Receive(ctx, left)
		p.require(err == nil, "%d events have not been delivered: %v", left, err)
		for _, d := range deliveries {
			j := p.findByEvent(d.ID)
			p.require(j.place == randomDue && j.priority == priority, "the event of %+v is delivered in the class %s", j, priority)
			j.lease = &randomLeasedEvent{Delivery: d, job: j, worker: worker, receiver: receiver}
			j.moveTo(randomLeased)
		}
		left -= len(deliveries)
	}
}

// openReceiver closes the receivers that have no leases left. Each fetch needs a new one, because an old one would wait
// for its next poll.
func (p *randomPlay) openReceiver(group *rheo.Group) *rheo.Receiver {
	receiver := rheo.NewReceiver(group, &rheo.ReceiverOptions{LeaseDuration: time.Hour})
	p.t.Cleanup(func() { _ = receiver.Close() })
	open := []*rheo.Receiver{receiver}
	for _, old := range p.receivers {
		if slices.ContainsFunc(p.jobs, func(j *randomJob) bool { return j.lease != nil && j.lease.receiver == old }) {
			open = append(open, old)
		} else {
			p.must(old.Close())
		}
	}
	p.receivers = open
	return receiver
}

// settle ends a job's lease with the result that takes its event to the place.
func (p *randomPlay) settle(j *randomJob, place randomPlace, result error) {
	err := j.lease.receiver.Settle(p.t.Context(), result, j.lease.Delivery)
	j.lease = nil
	if !j.isErased {
		p.must(err)
		j.moveTo(place)
	}
}

// dropLease ends a lease, whether or not it is still valid. After a replay, even an acknowledgement must change nothing.
func (p *randomPlay) dropLease(j *randomJob, result error) {
	if j.lease == nil {
		return
	}
	_ = j.lease.receiver.Settle(p.t.Context(), result, j.lease.Delivery)
	if !j.lease.isStarted {
		p.stalled = append(p.stalled, j.lease)
	}
	j.lease = nil
}

func randomReactionTo(result error) randomReaction {
	switch {
	case result == nil:
		return randomSkips
	case rheo.IsFailure(result):
		return randomRefuses
	}
	return randomWaits
}

// callHandler returns once the job is running, or the handler has returned without running it.
func (p *randomPlay) callHandler(l *randomLeasedEvent) (*randomHandler, randomReaction) {
	ctx, interrupt := context.WithCancelCause(p.t.Context())
	h := &randomHandler{randomLeasedEvent: l, interrupt: interrupt, ends: make(chan func(context.Context) error), returned: make(chan error, 1)}
	l.isStarted = true
	started := make(chan struct{})
	work := func(ctx context.Context, d *rheo.Delivery, _ randomArgs) error {
		h.withRun = d
		close(started)
		select {
		case end := <-h.ends:
			return end(ctx)
		case <-p.t.Context().Done():
			return rheo.Release(0)
		}
	}
	table := l.worker.Table
	handler := rheo.Route(jobs.Handle(table, randomExport, work, rheo.Policy{}), jobs.Handle(table, randomImport, work, rheo.Policy{}))
	p.running.Go(func() {
		defer interrupt(nil)
		h.returned <- handler(ctx, l.Delivery)
	})
	select {
	case <-started:
		return h, randomRuns
	case result := <-h.returned:
		p.note("returns %v", result)
		return h, randomReactionTo(result)
	}
}

func (p *randomPlay) startAny() {
	isReady := func(j *randomJob) bool { return j.lease != nil && !j.lease.isStarted }
	if len(p.filter(isReady)) == 0 {
		p.fetchDue()
	}
	j := p.pick(isReady)
	if j != nil {
		p.start(j)
	}
}

// advance runs a job as far as it can.
func (p *randomPlay) advance(j *randomJob) {
	p.fetchDue()
	if j.lease != nil && !j.lease.isStarted && p.start(j) == randomRuns && p.oneIn(2) {
		p.endHandler(j.latestRun, randomReject)
	}
}

func (p *randomPlay) start(j *randomJob) randomReaction {
	h, got := p.callHandler(j.lease)
	want := p.react(j, h.Delivery, h.worker.process)
	p.require(got == want, "the handler of %s %s, but in the model it %s", j.args.Secret, got, want)
	if got != randomRuns {
		p.publishLast(j)
	}
	switch got {
	case randomRuns:
		p.checkCounts(j, h.withRun)
		j.latestRun = h
		p.handlers = append(p.handlers, h)
	case randomSkips:
		p.settle(j, randomAcked, nil)
	case randomWaits:
		p.settle(j, randomDue, rheo.Release(0))
	case randomRefuses:
		p.settle(j, randomDead, rheo.Reject(errBusy))
	}
	return got
}

// startStalled plays a worker that stalled after its fetch, and wakes up when another one is running the same event.
func (p *randomPlay) startStalled() {
	p.stalled = slices.DeleteFunc(p.stalled, func(l *randomLeasedEvent) bool {
		j := l.job
		if j.status != jobs.Running || j.lease == nil || j.lease.worker == l.worker || j.lease.Sequence != l.Sequence {
			return j.place == randomRemoved
		}
		p.note("%s", j.args.Secret)
		_, got := p.callHandler(l)
		p.require(got == randomWaits, "a handler without the lease %s", got)
		return true
	})
}

func (p *randomPlay) loseLease() {
	j := p.pick(func(j *randomJob) bool { return j.lease != nil && !j.isErased })
	switch {
	case j == nil:
	case j.lease.isStarted && p.oneIn(2): // which lets an operator give it up
		p.settle(j, randomDelayed, rheo.Release(time.Hour))
	default:
		p.dropLease(j, rheo.Release(0))
		j.moveTo(randomDue)
	}
}

// randomEnding is a way for a handler to return.
type randomEnding string

const (
	randomSucceed   randomEnding = "succeeds"
	randomCommit    randomEnding = "commits"
	randomFail      randomEnding = "fails"
	randomFailAgain randomEnding = "fails and is retried at once"
	randomPanic     randomEnding = "panics"
	randomReject    randomEnding = "rejects"
	randomCrash     randomEnding = "rejects, but crashes before the dead letter"
	randomSnooze    randomEnding = "snoozes"
	randomContinue  randomEnding = "continues"
	randomInterrupt randomEnding = "is interrupted"
	randomNotice    randomEnding = "notices the cancellation"
)

// pickEnding leaves out the endings whose outcome would depend on what the process has noticed in the background.
func (p *randomPlay) pickEnding(h *randomHandler) randomEnding {
	j := h.job
	endings := []randomEnding{randomSucceed, randomInterrupt}
	if j.latestRun != h || j.isCancelling || !h.isLost() {
		endings = append(endings, randomFail, randomFailAgain, randomPanic, randomReject, randomReject, randomSnooze, randomContinue)
	}
	if !h.isLost() && !j.isErased {
		endings = append(endings, randomCommit)
	}
	if j.isMember && !h.isLost() {
		endings = append(endings, randomCrash)
	}
	if j.latestRun == h && j.isCancelling {
		endings = append(endings, randomNotice)
	}
	return endings[p.random.IntN(len(endings))]
}

// pickResult returns nil for a handler that sets none.
func (p *randomPlay) pickResult(j *randomJob) *string {
	results := []string{"", "text", "c2VjcmV0", "\x00", "\xff\xfe'\"\\u0000\n", "ünï 🙂 ", strings.Repeat("long\x80", 20_000)}
	if p.oneIn(3) {
		return nil
	}
	result := results[p.random.IntN(len(results))]
	if result != "" {
		result = j.args.Secret + result
	}
	return &result
}

// planEnding returns what the handler does, what that means for the job, and where it takes the event.
func (p *randomPlay) planEnding(h *randomHandler, ending randomEnding) (end func(context.Context) error, o randomOutcome, place randomPlace) {
	p.serial++
	failure := fmt.Sprintf("%s has failed with \"%d\"\n", h.job.args.Secret, p.serial)
	if p.oneIn(30) {
		failure += strings.Repeat("long", 3000)
	}
	returning := func(err error) func(context.Context) error { return func(context.Context) error { return err } }
	switch ending {
	case randomSucceed:
		return returning(nil), randomOutcome{status: jobs.Succeeded}, randomAcked
	case randomCommit:
		return h.commit, randomOutcome{status: jobs.Succeeded}, randomAcked
	case randomFail:
		return returning(errors.New(failure)), randomOutcome{status: jobs.Retrying, failure: failure}, randomDelayed
	case randomFailAgain:
		return returning(rheo.RetryAfter(time.Microsecond, errors.New(failure))), randomOutcome{status: jobs.Retrying, failure: failure}, randomDue
	case randomPanic:
		return func(context.Context) error { panic("secret") }, randomOutcome{status: jobs.Retrying, failure: "panicked: secret"}, randomDelayed
	case randomReject, randomCrash:
		return returning(rheo.Reject(errors.New(failure))), randomOutcome{status: jobs.Failed, failure: failure}, randomDead
	case randomSnooze:
		return returning(rheo.Release(time.Hour)), randomOutcome{status: jobs.Queued}, randomDelayed
	case randomContinue:
		return returning(rheo.Continue("secret step")), randomOutcome{status: jobs.Queued}, randomDue
	case randomInterrupt:
		return h.shutDown, randomOutcome{status: jobs.Queued, isInterrupted: true}, randomDue
	default:
		return p.awaitCancellation, randomOutcome{status: jobs.Queued, isInterrupted: true}, randomDue
	}
}

func (h *randomHandler) commit(ctx context.Context) error {
	return rheo.InTx(h.worker.txs, func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ string) error {
		if d.Sequence%2 == 0 { // it makes no difference
			return h.worker.CompleteTx(ctx, tx)
		}
		return nil
	})(context.WithoutCancel(ctx), h.withRun, "") // so that a cancellation is always too late
}

func (h *randomHandler) shutDown(context.Context) error {
	cause := rheo.ErrClosed
	if h.isLost() {
		cause = rheo.ErrStaleLease
	}
	h.interrupt(cause)
	return rheo.Release(0)
}

func (p *randomPlay) awaitCancellation(ctx context.Context) error {
	<-ctx.Done()
	expect(p.t, context.Cause(ctx), jobs.ErrCancelled)
	return ctx.Err()
}

func (p *randomPlay) endAny() {
	if len(p.handlers) == 0 {
		return
	}
	h := p.handlers[p.random.IntN(len(p.handlers))]
	if h.isLost() && p.oneIn(2) { // so that more can happen to its job first
		return
	}
	p.endHandler(h, p.pickEnding(h))
}

func (p *randomPlay) endHandler(h *randomHandler, ending randomEnding) {
	j := h.job
	p.note("%s (%s, %s) %s", j.args.Secret, j.status, j.place, ending)
	p.handlers = slices.DeleteFunc(p.handlers, func(other *randomHandler) bool { return other == h })
	end, outcome, place := p.planEnding(h, ending)
	outcome.result = p.pickResult(j)
	h.ends <- func(ctx context.Context) error {
		if outcome.result != nil {
			jobs.SetResult(ctx, *outcome.result)
		}
		return end(ctx)
	}
	result := receive(p.t, h.returned)
	if j.latestRun == h {
		p.applyOutcome(j, outcome)
	}
	if ending != randomInterrupt { // which leaves the handler without a context
		p.publishLast(j)
	}
	isOver := j.status == jobs.Succeeded || j.status == jobs.Cancelled
	if h.isLost() {
		p.require(result != nil || isOver, "a replaced run acknowledges the event of an unfinished job")
		return
	}
	p.require((result == nil) == isOver, "the handler returns %v, but the job is %s", result, j.status)
	if isOver {
		place = randomAcked
	}
	if ending != randomCommit && j.isFinished() && !j.isErased && p.oneIn(10) { // an operator is quicker than the worker
		p.retryOne(j)
	}
	if ending == randomCrash && !isOver {
		place = randomDue
		result = rheo.Release(0)
	}
	if !h.isLost() {
		p.settle(j, place, result)
	}
}

// applyOutcome accepts either a failure or an interruption from a cancelled run, because it may have noticed by itself.
func (p *randomPlay) applyOutcome(j *randomJob, outcome randomOutcome) {
	if j.isCancelling && outcome.status != jobs.Succeeded && !j.isErased {
		record, err := p.admin.Get(p.t.Context(), j.id)
		p.must(err)
		if len(record.Attempts) > 0 && strings.Contains(record.Attempts[len(record.Attempts)-1].Error, jobs.ErrCancelled.Error()) {
			outcome.failure = ""
			outcome.isInterrupted = true
		}
	}
	if outcome.status == jobs.Succeeded {
		p.noteSuccess(j)
	}
	j.end(outcome)
}

// failOften gives a job more attempts than it may keep.
func (p *randomPlay) failOften() {
	j := p.newJobWith(randomExport, "secret-key-0", false)
	p.insertWith(j, 0)
	for range 27 {
		p.fetchDue()
		p.start(j)
		p.endHandler(j.latestRun, randomFailAgain)
	}
}
