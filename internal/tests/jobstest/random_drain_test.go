package jobstest_test

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// This step of TestRandomModel runs the table's own consumer, because only that records a type that nobody handles, and
// fails the jobs whose events have become dead letters behind their backs. The model catches up afterwards.

// randomDrained is a delivery of the drain.
type randomDrained struct {
	eventID  string
	attempt  int
	reaction randomReaction
}

const randomDrainFailure = "the secret drain has failed"

func (p *randomPlay) drainDue() {
	p.prepareDrain()
	isFailing := make(map[string]bool)
	for _, j := range p.jobs {
		isFailing[j.event.ID] = p.oneIn(2)
	}
	for _, d := range p.runDrain(isFailing) {
		j := p.findByEvent(d.eventID)
		p.note("%s", j.args.Secret)
		p.require(j.place == randomDue, "the event of %+v is delivered", j)
		want := p.react(j, d.attempt, p.operator.process)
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
		case isFailing[d.eventID]:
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

// runDrain has one attempt for each job, so that every failure is a last one.
func (p *randomPlay) runDrain(isFailing map[string]bool) (drained []randomDrained) {
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		hasRun := false
		work := func(context.Context, *rheo.Delivery, randomArgs) error {
			hasRun = true
			if isFailing[d.ID] {
				return errors.New(randomDrainFailure)
			}
			return nil
		}
		result := rheo.Route(jobs.Handle(p.operator.Table, randomExport, work, rheo.Policy{MaxAttempts: 1}))(ctx, d)
		reaction := randomReactionTo(result)
		if hasRun {
			reaction = randomRuns
		}
		drained = append(drained, randomDrained{d.ID, d.Attempt, reaction})
		if d.Type == randomImport.Name() { // or the consumer would leave the event to the workers for a while
			return rheo.RetryAfter(time.Hour, result)
		}
		return result
	}
	_, err := p.operator.NewConsumer(handler, &rheo.ConsumerOptions{Concurrency: 1, IgnoreOutages: true, LeaseDuration: time.Hour}).Drain(p.t.Context())
	p.must(err)
	return drained
}
