package jobstest_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/observe"
)

// This step of TestRandomModel runs the table's own consumer with plain handlers. Only that consumer records a type that
// nobody handles, and fails the jobs whose events have become dead letters behind their backs. The model catches up afterwards.

// randomDrained is a delivery of the drain.
type randomDrained struct {
	*rheo.Delivery
	process  string
	reaction randomReaction
}

// randomObserver sees the deliveries of an instance's drain, including those that the queue keeps from the handler.
type randomObserver struct {
	process string
	record  func(randomDrained)
}

type drainedKey struct{}

func (o *randomObserver) Start(ctx context.Context, operation observe.Operation) context.Context {
	if operation.Name != observe.OperationHandle {
		return ctx
	}
	e := operation.Events[0]
	d := &rheo.Delivery{Event: rheo.Event{ID: e.ID, Stream: operation.Stream, Metadata: e.Metadata}, Attempt: e.Attempt}
	return context.WithValue(ctx, drainedKey{}, &randomDrained{Delivery: d, process: o.process})
}

func (o *randomObserver) End(ctx context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == observe.OperationHandle {
		d := ctx.Value(drainedKey{}).(*randomDrained)
		d.reaction = cmp.Or(d.reaction, randomReactionTo(result.Err))
		o.record(*d)
	}
}

func (*randomObserver) Notice(context.Context, observe.Notice) {}

const randomDrainFailure = "the secret drain has failed"

func (p *randomPlay) drainDue() { p.drainWith(p.operator) }

// drainWith runs the instances' drains at the same time. If there are several, the order of the due jobs must not matter.
func (p *randomPlay) drainWith(instances ...*randomInstance) {
	p.prepareDrain()
	isFailing := make(map[string]bool)
	for _, j := range p.jobs {
		isFailing[j.event.ID] = p.oneIn(2)
	}
	for _, d := range p.runDrains(instances, isFailing) {
		j := p.findByEvent(d.ID)
		p.note("%s", j.args.Secret)
		if j.status == jobs.Waiting && !j.isEventUnfinished() {
			p.checkPublication(j)
		}
		p.require(j.place == randomDue, "the event of %+v is delivered", j)
		p.require(d.Stream == randomNameClass(randomQueue, j.priority), "the event of %+v is in the stream %s", j, d.Stream)
		if j.mustCount(d.Progress) {
			if d.reaction == randomSkips { // even if a member has ended, because the consumer may not have noticed yet
				j.waitAgain()
				j.moveTo(randomAcked)
				continue
			}
			j.concludeMembers()
		}
		want := p.react(j, d.Delivery, d.process)
		p.require(d.reaction == want, "the handler %s, but in the model it %s", d.reaction, want)
		if want == randomRuns {
			p.checkCounts(j, d.Delivery)
		}
		isUnknown := j.event.Type == randomImport.Name()
		switch {
		case want == randomSkips:
			j.moveTo(randomAcked)
		case want == randomRefuses:
			j.moveTo(randomDead)
		case isUnknown:
			j.end(randomOutcome{status: jobs.Retrying, failure: `"import"`})
			j.moveTo(randomDelayed)
		case isFailing[d.ID]:
			j.end(randomOutcome{status: jobs.Failed, failure: randomDrainFailure})
			j.moveTo(randomDead)
		default:
			p.noteSuccess(j)
			j.end(randomOutcome{status: jobs.Succeeded})
			j.moveTo(randomAcked)
		}
	}
	for _, j := range p.jobs {
		p.require(j.place != randomDue, "the drain has left out %+v", j)
		if j.place == randomDead {
			j.conclude()
		}
	}
	for _, j := range p.jobs {
		p.require(!j.isReady() || j.isEventUnfinished(), "the drain has forgotten %+v, whose members have finished", j)
	}
}

// checkPublication catches up with a waiting job whose event has been delivered.
func (p *randomPlay) checkPublication(j *randomJob) {
	j.concludeMembers()
	p.require(j.isReady(), "%+v was published, although its members are %+v", j, j.countMembers())
	j.publish()
}

func (j *randomJob) concludeMembers() {
	for _, member := range j.members {
		if member.place == randomDead {
			member.conclude()
		}
	}
}

func (p *randomPlay) checkCounts(j *randomJob, d *rheo.Delivery) {
	p.require(jobs.BatchOf(d.Event) == jobs.BatchOf(j.event), "the handler of %+v gets the counts %+v", j, jobs.BatchOf(d.Event))
}

// ackWithoutTable plays a consumer that the queue hasn't made, whose handler doesn't come from jobs.Handle.
func (p *randomPlay) ackWithoutTable() {
	p.prepareDrain()
	p.fetchDue()
	j := p.pick(func(j *randomJob) bool {
		return j.place == randomLeased && !j.lease.isStarted && j.status == jobs.Retrying
	})
	if j != nil {
		p.settle(j, randomAcked, nil)
		p.noteSuccess(j)
		j.finish(jobs.Succeeded)
		p.drainDue()
	}
}

// prepareDrain removes what would make the outcome depend on when the consumer looks at the rows in the background.
func (p *randomPlay) prepareDrain() {
	for _, j := range p.filter(func(j *randomJob) bool { return j.isCancelling }) {
		p.endHandler(j.latestRun, randomInterrupt)
	}
	freesKey := func(j *randomJob) bool { return j.place == randomDead && j.isUnique && j.hasRow && !j.isFinished() }
	if slices.ContainsFunc(p.jobs, freesKey) {
		p.fetchDue()
	}
}

// runDrains returns the deliveries in the order in which they ended.
func (p *randomPlay) runDrains(instances []*randomInstance, isFailing map[string]bool) (drained []randomDrained) {
	var mu sync.Mutex
	record := func(d randomDrained) {
		mu.Lock()
		defer mu.Unlock()
		drained = append(drained, d)
	}
	errs := make([]error, len(instances))
	var drains sync.WaitGroup
	for i, instance := range instances {
		drains.Go(func() { errs[i] = instance.drain(p.t.Context(), isFailing, record) })
	}
	drains.Wait()
	p.must(errors.Join(errs...))
	if len(instances) == 1 {
		return drained
	}
	// One drain may have fetched the event that another has published, and given it back because it came too late.
	records := p.readRecords()
	for _, j := range p.filter((*randomJob).isReady) {
		p.require(j.isPublished || records[j.id].Status != jobs.Waiting, "none of the drains has published %+v", j)
	}
	return append(drained, p.runDrains(instances[:1], isFailing)...)
}

// drain has one attempt for each job, so that every failure is a last one.
func (i *randomInstance) drain(ctx context.Context, isFailing map[string]bool, record func(randomDrained)) error {
	i.observer.record = record
	work := func(ctx context.Context, d *rheo.Delivery, args randomArgs) error {
		switch {
		case isFailing[d.ID]:
			return errors.New(randomDrainFailure)
		case d.Sequence%3 == 0:
			return rheo.InTx(i.txs, func(context.Context, *sql.Tx, *rheo.Delivery, randomArgs) error { return nil })(ctx, d, args)
		}
		return nil
	}
	route := rheo.Route(randomExport.Handle(work).With(rheo.Policy{MaxAttempts: 1}))
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		drained := ctx.Value(drainedKey{}).(*randomDrained)
		drained.Delivery = d
		drained.reaction = randomRuns
		if d.Type == randomImport.Name() { // or the consumer would leave the event to the workers for a while
			return rheo.RetryAfter(time.Hour, route(ctx, d))
		}
		return route(ctx, d)
	}
	_, err := i.NewConsumer(handler, &rheo.ConsumerOptions{Concurrency: 1, IgnoreOutages: true, LeaseDuration: time.Hour}).Drain(ctx)
	return err
}
