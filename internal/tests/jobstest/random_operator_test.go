package jobstest_test

import (
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These are the steps of TestRandomModel that an operator takes.

func (p *randomPlay) checkPlan(plan *jobs.Plan, planned []*randomJob) {
	want := make(map[jobs.Status]int)
	for _, j := range planned {
		want[j.status]++
	}
	p.require(plan.Count == len(planned) && maps.Equal(plan.ByStatus, want), "the plan has %d jobs, %v; want %v", plan.Count, plan.ByStatus, want)
}

func (p *randomPlay) checkApplied(plan *jobs.Plan, outcome jobs.Outcome, changed int) {
	total := outcome.Changed
	for _, n := range outcome.Skipped {
		total += n
	}
	p.require(outcome.Changed == changed && total == plan.Count, "the outcome is %+v, want %d of %d changed", outcome, changed, plan.Count)
}

// hesitate lets things happen between a plan's count and its Apply, above all to j.
func (p *randomPlay) hesitate(j *randomJob) {
	rerun := func() {
		if j.isRetryable() && p.oneIn(2) {
			p.retryOne(j)
		}
		if j.place == randomDead {
			p.replay(j)
		}
		p.advance(j)
	}
	steps := []func(){rerun, rerun, rerun, p.startAny, p.endAny, p.insertJob, p.appendJob, p.cancelJob, p.redriveJobs, p.eraseJobs}
	for !p.oneIn(2) {
		p.note("| meanwhile:")
		steps[p.random.IntN(len(steps))]()
	}
	p.note("| applied")
}

func (p *randomPlay) cancelByPlan() {
	isCancellable := func(j *randomJob) bool { return j.isVisible() && !j.isFinished() && !j.isErased }
	if p.oneIn(3) {
		p.appendJob()
	}
	j := p.pick(isCancellable)
	if j == nil {
		return
	}
	filter, planned := p.pickFilter(j)
	planned = slices.DeleteFunc(planned, func(j *randomJob) bool { return !isCancellable(j) })
	plan, err := p.admin.PlanCancel(p.t.Context(), jobs.Filter{Filter: filter})
	p.must(err)
	p.checkPlan(plan, planned)
	p.hesitate(j)
	outcome, err := plan.Apply(p.t.Context())
	p.must(err)
	changed := 0
	for _, j := range planned {
		j.hasRow = true // even if its scheduled event has been erased since
		if j.cancel() {
			changed++
		}
	}
	p.checkApplied(plan, outcome, changed)
}

func (j *randomJob) isRetryable() bool { return j.hasRow && j.isFinished() && !j.isErased }

func (p *randomPlay) retryByPlan() {
	j := p.pick((*randomJob).isRetryable)
	if j != nil && !p.isCrowded() {
		filter, selected := p.pickFilter(j)
		p.retryJobs(filter, selected, func() { p.hesitate(j) })
	}
}

func (p *randomPlay) retryOne(j *randomJob) {
	p.retryJobs(rheo.Filter{IDs: []string{j.id}}, []*randomJob{j}, func() {})
}

func (p *randomPlay) retryJobs(filter rheo.Filter, selected []*randomJob, beforeApply func()) {
	planned := slices.DeleteFunc(selected, func(j *randomJob) bool { return !j.isRetryable() })
	plan, err := p.admin.PlanRetry(p.t.Context(), jobs.Filter{Filter: filter})
	p.must(err)
	p.checkPlan(plan, planned)
	counted := make(map[*randomJob]int)
	for _, j := range planned {
		counted[j] = j.runs
	}
	beforeApply()
	outcome, err := plan.Apply(p.t.Context())
	p.must(err)
	changed := 0
	for _, j := range p.sortWinnersFirst(planned) {
		keepsLease := j.awaitsSkip && !j.mayBeSwept // its worker has yet to look at the row
		var lateResult error
		if j.mayBeSwept { // so the lease may or may not be valid
			lateResult = rheo.Release(0)
		}
		if !j.isRetryable() || j.runs != counted[j] || !p.requeue(j) {
			continue
		}
		changed++
		j.runs++
		j.result = ""
		j.latestRun = nil
		switch {
		case j.place == randomNowhere:
		case j.isLater:
			j.moveTo(randomScheduled)
		case j.lease == nil || !keepsLease:
			p.dropLease(j, lateResult)
			j.moveTo(randomDue)
		}
	}
	p.checkApplied(plan, outcome, changed)
}

// sortWinnersFirst puts the queued jobs first, because nothing says which of several twins gets the key.
func (p *randomPlay) sortWinnersFirst(candidates []*randomJob) (sorted []*randomJob) {
	records := p.readRecords()
	for _, j := range candidates {
		if records[j.id].Status == jobs.Queued {
			sorted = slices.Insert(sorted, 0, j)
		} else {
			sorted = append(sorted, j)
		}
	}
	return sorted
}

func (p *randomPlay) giveUpJob() {
	j := p.pick(func(j *randomJob) bool {
		return j.place == randomDelayed || j.place == randomLeased && j.lease.isStarted
	})
	if j != nil {
		p.giveUp(j)
	}
}

// hang plays a handler that succeeds after an operator has given up on it, and has perhaps asked for another run.
func (p *randomPlay) hang() {
	j := p.pick(func(j *randomJob) bool { return j.place == randomLeased && j.lease.isStarted })
	if j == nil {
		return
	}
	p.settle(j, randomDelayed, rheo.Release(time.Hour))
	p.giveUp(j)
	p.compare()
	switch p.random.IntN(3) {
	case 0:
		p.replay(j)
	case 1:
		p.retryOne(j)
	}
	p.endHandler(p.handlers[slices.IndexFunc(p.handlers, func(h *randomHandler) bool { return h.job == j })], randomSucceed)
}

func (p *randomPlay) giveUp(j *randomJob) {
	ctx := p.t.Context()
	group := p.groupOf(j)
	pending, err := rheo.Collect(group.Pending(ctx))
	p.must(err)
	pending = slices.DeleteFunc(pending, func(e rheo.PendingEvent) bool { return e.ID != j.event.ID })
	giveUp := group.GiveUpInFlight
	if j.lease == nil && p.oneIn(2) {
		giveUp = group.GiveUp
	}
	n, err := giveUp(ctx, pending...)
	p.must(err)
	p.require(n == 1, "%d events were given up", n)
	if j.lease == nil {
		j.conclude()
	}
	p.dropLease(j, rheo.Release(0)) // as if the handler hung, so its job stays running until a consumer notices
	j.moveTo(randomDead)
}

// reopen is what a redrive or a replay does to a job.
func (p *randomPlay) reopen(j *randomJob) {
	if j.status == jobs.Failed {
		p.requeue(j)
	}
	p.dropLease(j, nil)
	j.moveTo(randomDue)
}

func (p *randomPlay) redriveJobs() {
	j := p.pick(func(j *randomJob) bool { return j.place == randomDead })
	if j == nil || p.isCrowded() {
		return
	}
	filter, selected := p.pickFilter(j)
	selected = slices.DeleteFunc(selected, func(other *randomJob) bool { return other.place != randomDead || other.priority != j.priority })
	n, err := p.groupOf(j).RedriveAll(p.t.Context(), filter)
	p.must(err)
	p.require(int(n) >= len(selected), "%d events were redriven, want %d", n, len(selected))
	for _, j := range p.sortWinnersFirst(selected) {
		p.reopen(j)
	}
}

func (p *randomPlay) replayJob() {
	places := []randomPlace{randomLeased, randomDelayed, randomDead, randomAcked}
	place := places[p.random.IntN(len(places))]
	j := p.pick(func(j *randomJob) bool { return j.place == place })
	if j != nil {
		p.replay(j)
	}
}

func (p *randomPlay) replay(j *randomJob) {
	n, err := p.groupOf(j).Replay(p.t.Context(), rheo.Filter{IDs: []string{j.event.ID}})
	p.must(err)
	p.require(n == 1 || j.place == randomAcked, "%d events were replayed", n) // an acknowledged one may have been trimmed
	if n == 1 {
		p.reopen(j)
	}
}

func (p *randomPlay) eraseJobs() {
	j := p.pick(func(j *randomJob) bool { return !j.isErased })
	if j != nil {
		p.eraseLike(j)
	}
}

func (p *randomPlay) eraseLike(j *randomJob) {
	filter, selected := p.pickFilter(j)
	var err error
	switch {
	case len(p.classes) > 1 && p.oneIn(2):
		_, err = p.operator.Erase(p.t.Context(), filter)
	case filter.Keys != nil:
		_, err = p.operator.Stream().EraseKeys(p.t.Context(), filter.Keys...)
	default:
		_, err = p.operator.Stream().Erase(p.t.Context(), filter)
	}
	p.must(err)
	for _, j := range selected {
		j.erase()
	}
	p.compareErased()
}

// trimLog sets a limit only for its own call, because the workers would otherwise trim at any time. It then acts
// on a job whose event is probably gone.
func (p *randomPlay) trimLog() {
	setLimit := func(stream *rheo.Stream, events int64) {
		p.serial++
		_, err := stream.Client().EnsureStream(p.t.Context(), stream.Name(), &rheo.StreamConfig{MaxEvents: events, Revision: p.serial})
		p.must(err)
	}
	for _, priority := range p.classes {
		stream := p.operator.groupFor(priority).Stream()
		setLimit(stream, 1)
		_, err := stream.Trim(p.t.Context())
		p.must(err)
		setLimit(stream, -1)
	}
	j := p.pick(func(j *randomJob) bool { return j.place == randomAcked && j.isRetryable() })
	switch {
	case j == nil:
	case p.oneIn(2):
		p.retryOne(j)
	default:
		p.eraseLike(j)
	}
}

func (p *randomPlay) removeFinished() {
	for _, j := range p.filter(func(j *randomJob) bool { return j.isErased && j.lease != nil && !j.lease.isStarted }) {
		p.start(j) // no real worker stalls for as long as finished jobs are kept
	}
	removed, err := p.operator.RemoveOld(p.t.Context(), 24*time.Hour)
	p.must(err)
	p.require(removed == 0, "%d recent jobs were removed", removed)
	before := len(p.readRecords())
	removed, err = p.operator.RemoveOld(p.t.Context(), 0)
	p.must(err)
	records := p.readRecords()
	p.require(int(removed) == before-len(records), "RemoveOld counts %d jobs, but has removed %d", removed, before-len(records))
	wasAwaited := p.filter((*randomJob).isAwaited)
	for _, j := range p.jobs { // a last job comes before its members
		_, isKept := records[j.id]
		if j.isAwaited() || isKept && slices.Contains(wasAwaited, j) { // nothing says in which order the rows go
			continue
		}
		if j.hasRow && j.isFinished() && !j.keepsKey() && (!j.awaitsSkip || j.mayBeSwept && !isKept) {
			j.randomRecord = randomRecord{status: jobs.Queued}
		}
	}
}
