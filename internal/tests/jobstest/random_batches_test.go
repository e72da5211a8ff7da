package jobstest_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
)

// These are the steps that TestRandomModelWithBatches adds. A waiting job is published there only by a drain or at the end
// of a member's delivery, so the model knows when its event must come, and with which counts.

func (p *randomPlay) listBatchSteps() []randomStep {
	return []randomStep{
		{"insert many", 4, p.insertMany},
		{"insert a batch", 8, p.insertBatch},
		{"finish a member", 12, p.finishAnyMember},
		{"finish a batch", 6, p.finishBatch},
		{"disturb a batch", 10, p.disturbBatch},
		{"rerun a batch", 8, p.rerunBatch},
		{"race for batches", 1, p.raceForBatches},
	}
}

func (p *randomPlay) listRequests(list []*randomJob) (requests []jobs.Request) {
	for _, j := range list {
		requests = append(requests, j.asRequest())
	}
	return requests
}

// insertEitherWay calls one of the functions, and reports whether the jobs were committed.
func (p *randomPlay) insertEitherWay(alone func() error, inTx func(*sql.Tx) error) bool {
	var err error
	if p.oneIn(2) {
		await.Poll(patience, func() bool { // as in insertWith
			err = alone()
			return !errors.Is(err, rheo.ErrUnavailable)
		})
		p.must(err)
		return true
	}
	tx, err := p.operator.db.BeginTx(p.t.Context(), nil)
	p.must(err)
	defer tx.Rollback() //nolint:errcheck // for a failed test
	p.must(inTx(tx))
	if p.oneIn(4) {
		p.note("rolled back")
		p.must(tx.Rollback())
		return false
	}
	p.must(tx.Commit())
	return true
}

// insertMany often has twins in one call, of which the first wins.
func (p *randomPlay) insertMany() {
	if p.isCrowded() {
		return
	}
	list := make([]*randomJob, p.random.IntN(7))
	for i := range list {
		list[i] = p.newJob()
		if p.oneIn(5) {
			list[i].postpone()
		}
	}
	ctx := p.t.Context()
	var inserted []jobs.Inserted
	isCommitted := p.insertEitherWay(func() (err error) {
		inserted, err = p.inserter.InsertMany(ctx, p.listRequests(list))
		return err
	}, func(tx *sql.Tx) (err error) {
		inserted, err = p.operator.InsertManyTx(ctx, tx, p.listRequests(list))
		return err
	})
	p.require(len(inserted) == len(list), "got %v for %d jobs", inserted, len(list))
	before := len(p.jobs)
	for i, j := range list {
		p.checkInsert(j, inserted[i].ID, inserted[i].IsNew)
	}
	if !isCommitted {
		p.jobs = p.jobs[:before]
	}
}

// newBatchJob shares its key with other jobs now and then, so that a request for the key reaches a part of a batch.
func (p *randomPlay) newBatchJob() *randomJob {
	jobType := randomExport
	if p.oneIn(6) {
		jobType = randomImport
	}
	return p.newJobWith(jobType, fmt.Sprint("secret-key-", p.random.IntN(8)), false)
}

func (p *randomPlay) insertBatch() {
	if !p.isCrowded() {
		p.insertBatchOf(p.random.IntN(5))
	}
}

// insertBatchOf returns the last job, or nil after a rollback.
func (p *randomPlay) insertBatchOf(size int) *randomJob {
	last := p.newBatchJob()
	p.note("waits for")
	for range size {
		member := p.newBatchJob()
		if p.oneIn(5) {
			member.postpone()
		}
		last.members = append(last.members, member)
	}
	ctx := p.t.Context()
	var id string
	var memberIDs []string
	isCommitted := p.insertEitherWay(func() (err error) {
		id, memberIDs, err = p.inserter.InsertBatch(ctx, p.listRequests(last.members), last.asRequest().Event)
		return err
	}, func(tx *sql.Tx) (err error) {
		id, memberIDs, err = p.operator.InsertBatchTx(ctx, tx, p.listRequests(last.members), last.asRequest().Event)
		return err
	})
	p.require(len(memberIDs) == size, "got %v for %d members", memberIDs, size)
	if !isCommitted {
		return nil
	}
	p.checkInsert(last, id, true)
	last.status = jobs.Waiting
	last.place = randomNowhere
	for i, member := range last.members {
		p.checkInsert(member, memberIDs[i], true)
		member.last = last
		member.isMember = true
		member.event.Metadata["rheo_batch"] = id
	}
	if size == 0 {
		last.publish()
	}
	return last
}

// publishLast is what a handler does after a member's delivery if the table's consumer isn't there to do it.
func (p *randomPlay) publishLast(member *randomJob) {
	last := member.last
	if last == nil || last.status != jobs.Waiting || last.countRows().Unfinished > 0 || last.isEventUnfinished() {
		return
	}
	last.publish()
	if last.status == jobs.Waiting && p.readRecords()[last.id].Status == jobs.Queued { // its event had been trimmed
		last.status = jobs.Queued
	}
}

// pickBatch returns a last job that is waiting, or would wait again if it were retried.
func (p *randomPlay) pickBatch() *randomJob {
	return p.pick(func(j *randomJob) bool { return j.hasRow && (j.place == randomNowhere || j.status == jobs.Waiting) })
}

func (p *randomPlay) finishAnyMember() {
	j := p.pick(func(j *randomJob) bool { return j.isAwaited() && !j.isFinished() })
	if j != nil {
		p.finishMember(j)
	}
}

// finishMember may leave the member to the next drain, by making its event a dead letter behind its back.
func (p *randomPlay) finishMember(j *randomJob) {
	isHung := j.place == randomLeased && j.lease.isStarted
	switch {
	case j.isFinished(), j.isErased:
	case (isHung || j.place == randomDelayed) && p.oneIn(2):
		p.giveUp(j)
	case j.place == randomScheduled && p.oneIn(2):
		p.cancelEvent(j)
	case j.place == randomScheduled || p.oneIn(5):
		p.cancelOne(j)
	case p.oneIn(3):
		p.finishWith(j, randomReject)
	case p.oneIn(6):
		p.finishWith(j, randomCrash)
	default:
		p.finishWith(j, randomSucceed)
	}
}

// finishWith runs a job that isn't unique, unless its event is scheduled, dead or gone.
func (p *randomPlay) finishWith(j *randomJob, ending randomEnding) {
	if j.place == randomDelayed {
		p.replay(j)
	}
	if j.place == randomDue {
		p.fetchDue()
	}
	if j.lease != nil && !j.lease.isStarted {
		p.start(j)
	}
	if j.lease != nil && slices.Contains(p.handlers, j.latestRun) {
		p.endHandler(j.latestRun, ending)
	}
}

func (p *randomPlay) finishBatch() {
	last := p.pickBatch()
	if last == nil {
		return
	}
	for _, member := range last.members {
		p.finishMember(member)
	}
	for last.place == randomNowhere && p.oneIn(2) {
		p.compare()
		p.note("| before the drain:")
		p.disturb(last)
	}
	p.note("| drained:")
	p.drainDue()
}

// rerunBatch ends a published last job, has it and some of its members run again, and often delivers it before them.
func (p *randomPlay) rerunBatch() {
	last := p.pick(func(j *randomJob) bool { return j.isPublished && len(j.members) > 0 && j.hasRow && !j.isErased })
	if last == nil || p.isCrowded() {
		return
	}
	if !last.isFinished() {
		p.finishWith(last, randomReject)
	}
	for _, j := range append(slices.Clone(last.members), last) {
		switch {
		case !j.isRetryable() || j != last && p.oneIn(3):
		case j.place == randomDead && p.oneIn(2):
			_, err := p.groupOf(j).RedriveAll(p.t.Context(), rheo.Filter{IDs: []string{j.event.ID}})
			p.must(err)
			p.reopen(j)
		default:
			p.retryOne(j)
		}
	}
	if !p.oneIn(3) {
		p.advance(last)
	}
	if p.oneIn(2) {
		p.compare()
		p.disturb(last)
	}
}

func (p *randomPlay) disturbBatch() {
	last := p.pickBatch()
	if last != nil {
		p.disturb(last)
	}
}

// disturb acts on a batch's last job or on one of its members, and then counts the members.
func (p *randomPlay) disturb(last *randomJob) {
	j := last
	if p.oneIn(2) {
		j = last.members[p.random.IntN(len(last.members))]
	}
	p.latest = j // the steps that pick their own job prefer this one
	p.note("%s", j.args.Secret)
	switch n := p.random.IntN(10); {
	case j.isErased || !j.hasRow:
	case n == 0:
		p.eraseLike(j)
	case n < 3:
		p.removeFinished()
	case n < 5 && j.place == randomDead:
		p.redriveJobs()
	case j.isFinished():
		p.retryOne(j)
	case n < 7:
		p.cancelByPlan()
	default:
		p.cancelOne(j)
	}
	if last.hasRow {
		record, err := p.admin.Get(p.t.Context(), last.id)
		p.must(err)
		p.compareMembers(last, record.Batch)
	}
	if !slices.ContainsFunc(last.members, func(member *randomJob) bool { return !member.isAwaited() }) {
		p.removeOldMembers(last)
	}
}

// removeOldMembers makes the members older than their last job for a moment. They must stay even if that job has failed,
// or was cancelled before it had an event, because it counts them after a retry.
func (p *randomPlay) removeOldMembers(last *randomJob) {
	const age = 24 * time.Hour
	shift := func(by time.Duration) {
		p.exec(fmt.Sprintf("UPDATE rheo_jobs SET updated_at = updated_at + %d WHERE batch_id = '%s' AND id <> batch_id", by.Microseconds(), last.id))
	}
	shift(-2 * age)
	removed, err := p.operator.RemoveOld(p.t.Context(), age)
	p.must(err)
	p.require(removed == 0, "%d members of %s were removed", removed, last.args.Secret)
	shift(2 * age)
}

// raceForBatches lets three instances find the same finished batches at once.
func (p *randomPlay) raceForBatches() {
	p.drainDue()
	for range 4 {
		last := p.insertBatchOf(1)
		if last != nil {
			p.cancelOne(last.members[0])
		}
	}
	p.drainWith(p.operator, p.workers[0], p.workers[1])
}
