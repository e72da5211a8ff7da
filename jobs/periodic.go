package jobs

import (
	"context"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// Repeat registers a periodic job, which is added on a schedule for as long as [Table.Run] runs. Each occurrence runs once,
// however many processes register it with the same name and key. Changing one of those starts a second schedule, so an
// occurrence around that deploy can run twice. [rheo.Stream.Repeat] has the details, such as what happens during downtime.
// If the job is invalid, Run returns [rheo.ErrInvalid]. A drain ignores periodic jobs.
//
// You can change the priority in any deploy. If an occurrence is then added with both priorities, it runs with the one that
// reaches a worker first, and its other event is skipped unless the job has been removed for its age by then.
func (t *Table[X]) Repeat(name string, times rheo.Recurrence, event rheo.Event) {
	t.queue.periodic.add(func(ctx context.Context) error {
		event := withEntry(event, jobtable.PeriodicEntry, "true")
		c, err := t.queue.choose(&event)
		if err != nil {
			return wrapError("repeat the job "+name, err)
		}
		return c.stream.Repeat(ctx, name, times, event)
	})
}

type periodicJobs struct {
	mu    sync.Mutex
	all   []task
	start func(task) // nil unless a consumer is running
}

func (p *periodicJobs) add(job task) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = append(p.all, job)
	if p.start != nil {
		p.start(job)
	}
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
		start(job)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.start = nil
	}
}
