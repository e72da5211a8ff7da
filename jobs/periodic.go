package jobs

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Repeat registers a periodic job, which is added on a schedule for as long as [Table.Run] runs. Each occurrence runs once,
// however many processes register it with the same name and key. Changing one of those starts a second schedule, so an
// occurrence around that deploy can run twice. [rheo.Stream.Repeat] has the details, such as what happens during downtime.
// If the job is invalid, Run returns [rheo.ErrInvalid]. A drain ignores periodic jobs.
//
// You can change the priority in any deploy. If an occurrence is then added with both priorities, it runs with the one that
// reaches a worker first, and its other event is skipped unless the job has been removed for its age by then.
//
// A second call with the same name and key replaces the first in this process. To end a job, use [Table.StopRepeating].
func (t *Table[X]) Repeat(name string, times rheo.Recurrence, event rheo.Event) {
	stop := &stopWatch{record: t.own.locateStop(name), registeredAt: time.Now()}
	repeat := func(ctx context.Context) error {
		event := withEntry(event, jobtable.PeriodicEntry, "true")
		c, err := t.queue.choose(&event)
		if err != nil {
			return wrapError("repeat the job "+name, err)
		}
		return rheohook.Jobs.RepeatUntil(c.stream, ctx, name, times, event, stop.check)
	}
	t.queue.periodic.add(&periodicJob{id: periodicID{name, event.Key}, repeat: repeat, stop: stop})
}

type periodicID struct{ name, key string }

// periodicJob is one call of Repeat.
type periodicJob struct {
	id      periodicID
	repeat  task
	stop    *stopWatch
	cancel  context.CancelFunc // nil until the job has run; guarded by periodicJobs.mu
	running sync.WaitGroup
}

// end returns once the job can schedule nothing more.
func (j *periodicJob) end() {
	if j != nil && j.cancel != nil {
		j.cancel()
		j.running.Wait()
	}
}

// periodicJobs is what a process has registered with a queue.
type periodicJobs struct {
	mu    sync.Mutex
	all   map[periodicID]*periodicJob
	start func(task) // nil unless a consumer is running
}

func (p *periodicJobs) add(job *periodicJob) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all = make(map[periodicID]*periodicJob)
	}
	p.all[job.id].end()
	p.all[job.id] = job
	if p.start != nil {
		p.start(p.newTask(job))
	}
}

// remove ends and forgets the jobs with the name.
func (p *periodicJobs) remove(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, job := range p.all {
		if id.name == name {
			job.end()
			delete(p.all, id)
		}
	}
}

// newTask runs the job unless it has been removed or replaced, and forgets it if another process stops it.
func (p *periodicJobs) newTask(job *periodicJob) task {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if !p.begin(job, cancel) {
			return nil
		}
		err := job.repeat(ctx)
		job.running.Done() // before the lock, which a caller of end holds
		p.mu.Lock()
		defer p.mu.Unlock()
		if job.stop.isStopped && p.all[job.id] == job {
			delete(p.all, job.id)
		}
		return err
	}
}

func (p *periodicJobs) begin(job *periodicJob, cancel context.CancelFunc) (isRegistered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all[job.id] != job {
		return false
	}
	job.cancel = cancel
	job.running.Add(1)
	return true
}

// startAll passes each job to start, including those that are added before stop is called.
func (p *periodicJobs) startAll(start func(task)) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.start != nil { // a second consumer, which is about to be refused
		return func() {}
	}
	p.start = start
	for _, job := range p.all {
		start(p.newTask(job))
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.start = nil
	}
}
