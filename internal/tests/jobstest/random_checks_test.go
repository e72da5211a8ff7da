package jobstest_test

import (
	"errors"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These are the checks at the end of TestRandomSteps.

func (r *randomRun) findDelivery(handler *report) *report {
	reports := r.reportsOf[handler.Job]
	return reports[slices.IndexFunc(reports, func(d *report) bool { return d.Call == handler.Call && !d.IsHandler })]
}

// mayHaveLostLease reports whether the event was taken from the handler, or delivered to another one meanwhile.
func (r *randomRun) mayHaveLostLease(handler *report) bool {
	if r.findRequest(handler.Job).isErased {
		return true
	}
	delivery := r.findDelivery(handler)
	isRival := func(other *report) bool { return other.Call != handler.Call && other.overlaps(delivery) }
	isPoison := strings.Contains(r.get(handler.Job).Error, "its process ended") // its lease has expired several times
	return isPoison || r.givenUpIDs[handler.Job] || slices.ContainsFunc(r.outages, delivery.overlaps) ||
		slices.ContainsFunc(r.reportsOf[handler.Job], isRival)
}

// mayHaveLostSave reports whether the lease may have ended after the delivery's report, which is when the success of a job
// that isn't unique is saved. A worker that merely gave up on the save would have released the event at once.
func (r *randomRun) mayHaveLostSave(handler *report) bool {
	end := r.findDelivery(handler).End
	saving := &report{Begin: end, End: end.Add(randomLease / 2)}
	isRepeated := slices.ContainsFunc(r.reportsOf[handler.Job], saving.overlaps)
	isHindered := slices.ContainsFunc(r.outages, saving.overlaps) || slices.ContainsFunc(r.stalls, saving.overlaps)
	return !handler.IsUnique && (!isRepeated || isHindered || r.replayedIDs[handler.Job])
}

func (r *randomRun) checkJobs() {
	deadIDs := make(map[string]bool)
	for _, group := range r.groups {
		for letter, err := range group.DeadLetters(r.t.Context(), rheo.Filter{}) {
			must(r.t, err)
			deadIDs[randomJobID(group.Stream().Name(), letter.ID)] = true
		}
	}
	withKeys := randomFindInRows(r.testbed, "key-")
	pids := make(map[string]int) // by process name
	rows := 0
	for _, request := range r.requests {
		isDead := deadIDs[request.id]
		job, err := r.admin.Get(r.t.Context(), request.id)
		if errors.Is(err, rheo.ErrNotFound) && (isDead || request.isErased) { // an appended event was given up before it got its row
			continue
		}
		must(r.t, err)
		rows++
		r.counts[string(job.Status)]++
		handlers := slices.DeleteFunc(slices.Clone(r.reportsOf[request.id]), func(h *report) bool { return !h.IsHandler })
		r.checkAttempts(&job, handlers, pids)
		if request.isErased {
			hasErrors := job.Error != "" || slices.ContainsFunc(job.Attempts, func(a jobs.Attempt) bool { return a.Error != "" })
			if hasErrors || job.Args != "" || job.Result != "" || len(job.Metadata) > 0 || slices.Contains(withKeys, job.ID) {
				r.t.Errorf("the erased job %+v has data", job)
			}
			continue
		}
		r.checkOutcome(request, &job, handlers)
		// A retry can miss an event that a worker is just acknowledging, and the job then says so.
		if job.Status == jobs.Failed && !isDead && !strings.Contains(job.Error, "its event was not redelivered") {
			r.t.Errorf("%+v has no dead letter", job)
		}
	}
	expect(r.t, r.count("rheo_jobs"), rows)
}

func (r *randomRun) checkOutcome(request *randomRequest, job *jobs.Record, handlers []*report) {
	hasResult := false
	for _, handler := range handlers {
		delivery := r.findDelivery(handler)
		if !request.cancelledAt.IsZero() && delivery.Begin.After(request.cancelledAt) {
			r.t.Errorf("the handler %+v has started after the cancellation of %+v", handler, job)
		}
		if !handler.Succeeded || handler.Begin.Before(request.retriedAt) {
			continue
		}
		hasResult = hasResult || handler.Call == job.Result
		isUnsaved := delivery.Succeeded && !strings.Contains(job.Args, "t") && handler.Call != job.Result
		if isUnsaved && !r.mayHaveLostLease(handler) && !r.mayHaveLostSave(handler) {
			r.t.Errorf("the handler %+v has succeeded, but its job is %+v", handler, job)
		}
	}
	if job.Status == jobs.Succeeded && !hasResult {
		r.t.Errorf("no handler has succeeded with the result of %+v since its latest retry", job)
	}
	if job.Status == jobs.Cancelled && !request.mayBeCancelled && !strings.Contains(job.Error, "has the same key") {
		r.t.Errorf("nobody has cancelled %+v", job)
	}
}

// checkAttempts allows for attempts without a handler, because a worker can be killed between the two.
func (r *randomRun) checkAttempts(job *jobs.Record, handlers []*report, pids map[string]int) {
	const maxAttempts = 25
	if len(job.Attempts) > maxAttempts || !slices.IsSortedFunc(job.Attempts, func(a, b jobs.Attempt) int { return a.StartedAt.Compare(b.StartedAt) }) {
		r.t.Errorf("the attempts of %+v are too many or out of order", job)
	}
	for _, handler := range handlers {
		isOfHandler := func(a jobs.Attempt) bool { return a.Number == handler.Attempt && !a.StartedAt.After(handler.Begin) }
		if len(job.Attempts) < maxAttempts && !slices.ContainsFunc(job.Attempts, isOfHandler) {
			r.t.Errorf("%+v has no attempt for the handler %+v", job, handler)
			continue
		}
		if job.Status != jobs.Succeeded || handler.Call != job.Result {
			continue
		}
		last := job.Attempts[len(job.Attempts)-1]
		pid, isKnown := pids[last.Process]
		if !isOfHandler(last) || last.Error != "" || last.Duration == 0 || isKnown && pid != handler.PID {
			r.t.Errorf("the last attempt of %+v is not that of the handler %+v", job, handler)
		}
		pids[last.Process] = handler.PID
	}
}

func (r *randomRun) checkTwins() {
	handlers := slices.DeleteFunc(slices.Clone(r.reports), func(h *report) bool { return !h.IsHandler || !h.IsUnique || r.mayHaveLostLease(h) })
	r.counts["unique runs"] = len(handlers)
	if len(handlers) == 0 {
		r.t.Error("no unique job has run")
	}
	for i, a := range handlers {
		for _, b := range handlers[:i] {
			if a.Key == b.Key && a.overlaps(b) {
				r.t.Errorf("%+v has run beside its twin %+v", a, b)
			}
		}
	}
}
