package jobstest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
)

// These are the steps of TestRandomModel in which an application adds or cancels jobs.

// newJob uses few keys, so that many jobs have twins.
func (p *randomPlay) newJob() *randomJob {
	jobType := randomExport
	if p.oneIn(6) {
		jobType = randomImport
	}
	return p.newJobWith(jobType, fmt.Sprint("secret-key-", p.random.IntN(4)), !p.oneIn(3))
}

func (p *randomPlay) newJobWith(jobType *rheo.Type[randomArgs], key string, isUnique bool) *randomJob {
	p.serial++
	j := &randomJob{isUnique: isUnique, place: randomDue, priority: jobs.Normal}
	j.status = jobs.Queued
	j.args = randomArgs{Secret: fmt.Sprint("secret-", p.serial), Team: fmt.Sprint("team-", p.random.IntN(6))}
	j.event = jobType.New(key, j.args)
	j.event.Metadata = map[string]string{"owner": j.args.Secret}
	j.hasPeriod = isUnique && key == "secret-key-3"
	if j.hasPeriod {
		j.event = jobs.UniquePer(j.event, longPeriod)
	} else if isUnique {
		j.event = jobs.Unique(j.event)
	}
	if len(p.classes) > 1 {
		j.priority = p.classes[p.random.IntN(len(p.classes))]
	}
	p.note("%s (%s, %s, %s, unique: %v)", j.args.Secret, j.event.Type, key, j.priority, isUnique)
	return j
}

// isCrowded keeps the number of unfinished jobs below what a drain checks for dead letters.
func (p *randomPlay) isCrowded() bool {
	return len(p.filter(func(j *randomJob) bool { return j.isVisible() && !j.isFinished() })) >= 20
}

func (j *randomJob) postpone() {
	j.isLater = true
	j.place = randomScheduled
}

// asRequest returns what an insert needs to know of the job.
func (j *randomJob) asRequest() jobs.Request {
	request := jobs.Request{Event: j.event}
	if j.priority != jobs.Normal {
		request.Event = jobs.WithPriority(j.event, j.priority)
	}
	if j.isLater {
		request.At = time.Now().Add(time.Hour)
	}
	return request
}

func (p *randomPlay) insertJob() {
	if p.isCrowded() {
		return
	}
	j := p.newJob()
	var delay time.Duration
	if p.oneIn(6) {
		delay = time.Hour
		j.postpone()
	}
	p.insertWith(j, delay)
}

// insertWith tries again for as long as the error says so, which it does only after a failover.
func (p *randomPlay) insertWith(j *randomJob, delay time.Duration) {
	var id string
	var isNew bool
	var err error
	await.Poll(patience, func() bool {
		id, isNew, err = p.inserter.Insert(p.t.Context(), j.asRequest().Event, delay)
		return !errors.Is(err, rheo.ErrUnavailable)
	})
	p.must(err)
	p.checkInsert(j, id, isNew)
}

func (p *randomPlay) checkInsert(j *randomJob, id string, isNew bool) {
	twin := p.findTwin(j, false)
	if twin != nil {
		p.require(!isNew && id == twin.id, "got the job %s, new: %v; want a duplicate of %+v", id, isNew, twin)
		return
	}
	p.require(isNew, "the job is taken for a duplicate of %s", id)
	j.id = id
	j.event.ID = id
	j.isInserted = true
	j.hasRow = true
	p.jobs = append(p.jobs, j)
}

func (p *randomPlay) insertJobsInTx() {
	if p.isCrowded() {
		return
	}
	ctx := p.t.Context()
	tx, err := p.operator.db.BeginTx(ctx, nil)
	p.must(err)
	defer tx.Rollback() //nolint:errcheck // for a failed test
	before := len(p.jobs)
	for range 3 {
		j := p.newJob()
		id, isNew, err := p.operator.InsertTx(ctx, tx, j.asRequest().Event, 0)
		p.must(err)
		p.checkInsert(j, id, isNew)
	}
	if p.oneIn(2) {
		p.must(tx.Commit())
		return
	}
	p.note("rolled back")
	p.must(tx.Rollback())
	p.jobs = p.jobs[:before]
}

func (p *randomPlay) appendJob() {
	if p.isCrowded() {
		return
	}
	j := p.newJob()
	j.event.ID = fmt.Sprint("appended-", p.serial)
	j.id = randomNameClass(randomQueue, j.priority) + "/" + j.event.ID
	var err error
	if p.oneIn(5) {
		j.postpone()
		_, err = p.groupOf(j).Stream().Schedule(p.t.Context(), rheo.ScheduledEvent{Event: j.event, At: time.Now().Add(time.Hour)})
	} else {
		_, err = p.groupOf(j).Stream().Append(p.t.Context(), j.event)
	}
	p.must(err)
	p.jobs = append(p.jobs, j)
	p.latest = j
}

func (p *randomPlay) cancelJob() {
	isAny := p.oneIn(4)
	j := p.pick(func(j *randomJob) bool { return !j.isErased && (isAny || j.isVisible() && !j.isFinished()) })
	if j == nil {
		return
	}
	if p.oneIn(4) {
		p.cancelJobsOf(j.event.Key)
	} else {
		p.cancelOne(j)
	}
}

// isHiddenFromTable is true for a job that Table.Cancel does not look for.
func (j *randomJob) isHiddenFromTable() bool { return !j.hasRow && j.place == randomScheduled }

func (p *randomPlay) cancelOne(j *randomJob) {
	got, err := p.operator.Cancel(p.t.Context(), j.id)
	p.must(err)
	want := !j.isHiddenFromTable() && j.cancel()
	p.require(got == want, "Cancel returns %v", got)
}

func (p *randomPlay) cancelJobsOf(key string) {
	p.note("and all of %s", key)
	got, err := p.operator.CancelKey(p.t.Context(), key)
	p.must(err)
	want := false
	for _, j := range p.jobs {
		if j.event.Key == key && !j.isErased && j.hasRow && j.cancel() {
			want = true
		}
	}
	p.require(got == want, "CancelKey returns %v", got)
}

// replaceJob cancels a running unique job, and asks for it again.
func (p *randomPlay) replaceJob() {
	old := p.pick(func(j *randomJob) bool {
		return j.isUnique && j.status == jobs.Running && !j.isErased && j.event.Type == randomExport.Name()
	})
	if old != nil {
		p.cancelOne(old)
		p.insertWith(p.newJobWith(randomExport, old.event.Key, true), 0)
	}
}

func (p *randomPlay) unschedule() {
	isAny := p.oneIn(4)
	j := p.pick(func(j *randomJob) bool { return isAny || j.place == randomScheduled })
	if j == nil {
		return
	}
	if !j.isErased && p.oneIn(3) {
		p.cancelOne(j)
	}
	p.cancelEvent(j)
}

func (p *randomPlay) cancelEvent(j *randomJob) {
	got, err := p.groupOf(j).Stream().Cancel(p.t.Context(), j.event.Key, j.event.ID)
	p.must(err)
	p.require(got == (j.place == randomScheduled), "Stream.Cancel returns %v", got)
	if got && j.hasRow {
		j.finish(jobs.Cancelled)
	}
	if got {
		j.moveTo(randomRemoved)
	}
}

func (p *randomPlay) failOver() {
	p.must(randomFailOver(p.t.Context(), p.url, p.inserter.db))
	p.insertJob()
}

// randomFailOver leaves the pool's idle connections read-only, while new ones may write. That happens when the
// primary's name moves to another server, and the old one stays up as a replica.
func randomFailOver(ctx context.Context, url string, db *sql.DB) error {
	if isSQLite(url) {
		return nil
	}
	statement := "SET SESSION TRANSACTION READ ONLY"
	if isPostgres(url) {
		statement = "SET default_transaction_read_only = on"
	}
	for range db.Stats().Idle {
		conn, err := db.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close() //nolint:gocritic // only at the end, or the pool would return the same connection again
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}
