package jobstest_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// This step of TestRandomModel runs the table's own consumer, because only that records a type that nobody handles, and
// fails the jobs whose events have become dead letters behind their backs. The model catches up afterwards.

// randomDrained is a delivery of the drain.
type randomDrained struct {
	*rheo.Delivery
	process  string
	reaction randomReaction
}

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
		if j.place == randomNowhere {
			p.checkPublication(j)
		}
		p.require(j.place == randomDue, "the event of %+v is delivered", j)
		p.require(d.Stream == randomNameClass(randomQueue, j.priority), "the event of %+v is in the stream %s", j, d.Stream)
		p.require(jobs.BatchOf(d.Event) == jobs.BatchOf(j.event), "the handler of %+v gets the counts %+v", j, jobs.BatchOf(d.Event))
		want := p.react(j, d.Attempt, d.process)
		isUnknown := j.event.Type == randomImport.Name()
		p.require(isUnknown || d.reaction == want, "the handler %s, but in the model it %s", d.reaction, want)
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
		p.require(!j.isReady(), "the drain has forgotten %+v, whose members have finished", j)
	}
}

// checkPublication catches up with a waiting job whose event has been delivered.
func (p *randomPlay) checkPublication(j *randomJob) {
	for _, member := range j.members {
		if member.place == randomDead {
			member.conclude()
		}
	}
	p.require(j.isReady(), "%+v was published, although its members are %+v", j, j.countMembers())
	j.publish()
}

// ackWithoutTable plays an older version, whose handler doesn't come from jobs.Handle.
func (p *randomPlay) ackWithoutTable() {
	p.prepareDrain()
	p.fetchDue()
	j := p.pick(func(j *randomJob) bool {
		return j.place == randomLeased && !j.lease.isStarted && j.status == jobs.Retrying
	})
	if j != nil {
		p.settle(j, randomAcked, nil)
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
		p.require(records[j.id].Status != jobs.Waiting, "none of the drains has published %+v", j)
	}
	return append(drained, p.runDrains(instances[:1], isFailing)...)
}

// drain has one attempt for each job, so that every failure is a last one.
func (i *randomInstance) drain(ctx context.Context, isFailing map[string]bool, record func(randomDrained)) error {
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		hasRun := false
		work := func(context.Context, *rheo.Delivery, randomArgs) error {
			hasRun = true
			if isFailing[d.ID] {
				return errors.New(randomDrainFailure)
			}
			return nil
		}
		result := rheo.Route(jobs.Handle(i.Table, randomExport, work, rheo.Policy{MaxAttempts: 1}))(ctx, d)
		reaction := randomReactionTo(result)
		if hasRun {
			reaction = randomRuns
		}
		record(randomDrained{d, i.process, reaction})
		if d.Type == randomImport.Name() { // or the consumer would leave the event to the workers for a while
			return rheo.RetryAfter(time.Hour, result)
		}
		return result
	}
	_, err := i.NewConsumer(handler, &rheo.ConsumerOptions{Concurrency: 1, IgnoreOutages: true, LeaseDuration: time.Hour}).Drain(ctx)
	return err
}
