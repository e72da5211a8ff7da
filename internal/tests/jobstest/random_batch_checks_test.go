package jobstest_test

import (
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These checks compare each batch with the logs and with what the workers have printed. A last job's counts are a
// snapshot, and a member can change afterwards, so they rely only on the members that have finished once and for all.

func (r *randomRun) checkBatches() {
	events := make(map[string][]rheo.Event)
	for _, group := range r.groups {
		for event, err := range group.Stream().Query(r.t.Context(), rheo.Filter{}, nil) {
			must(r.t, err)
			id := randomJobID(group.Stream().Name(), event.ID)
			events[id] = append(events[id], event)
		}
	}
	for _, request := range r.requests {
		published := events[request.id]
		switch {
		case request.isErased && len(published) > 0:
			r.t.Errorf("the erased job %s has the events %+v", request.id, published)
		case len(published) > 1:
			r.t.Errorf("the job %s has been published %d times", request.id, len(published))
		case request.members == nil || request.isErased:
		case len(published) == 1 && r.count("rheo_jobs WHERE batch_id = id AND id = '"+request.id+"'") > 0:
			r.t.Errorf("the last job %+v has an event, but its row says otherwise", r.get(request.id))
		case len(published) == 1:
			r.checkBatch(request, jobs.BatchOf(published[0]))
		case r.get(request.id).Status != jobs.Cancelled:
			r.t.Errorf("the last job %+v has no event", r.get(request.id))
		}
	}
	if r.counts["batches"] == 0 {
		r.t.Error("no batch has finished")
	}
}

func (r *randomRun) checkBatch(last *randomRequest, got jobs.Batch) {
	r.counts["batches"]++
	startedAt := time.Now()
	for _, delivery := range r.reportsOf[last.id] {
		if delivery.Batch != got {
			r.t.Errorf("%+v has other counts than its event, %+v", delivery, got)
		}
		if delivery.Begin.Before(startedAt) {
			startedAt = delivery.Begin
		}
	}
	var certain jobs.Batch
	for _, member := range last.members {
		job, err := r.admin.Get(r.t.Context(), member.id)
		must(r.t, err)
		expect(r.t, job.BatchID, last.id)
		if r.mayHaveFinishedTwice(member, &job) {
			continue
		}
		r.counts["certain members"]++
		randomCount(&certain, job.Status)
		if !r.mayHaveFinishedBy(member, &job, startedAt) {
			r.t.Errorf("the last job %s has started at %v, before its member %+v had finished", last.id, startedAt, job)
		}
	}
	isComplete := got.Unfinished == 0 && got.Succeeded+got.Failed+got.Cancelled == len(last.members)
	if !isComplete || got.Succeeded < certain.Succeeded || got.Failed < certain.Failed || got.Cancelled < certain.Cancelled {
		r.t.Errorf("the last job %s has the counts %+v, but its %d members include %+v", last.id, got, len(last.members), certain)
	}
}

// mayHaveFinishedTwice reports whether a member may have been counted with another status than it has now.
func (r *randomRun) mayHaveFinishedTwice(member *randomRequest, job *jobs.Record) bool {
	if member.isErased || !member.retriedAt.IsZero() || r.givenUpIDs[member.id] || randomMayBePoison(job) {
		return true
	}
	// A failed job runs again after a redrive, and if its worker crashes before the event is a dead letter.
	mayBeLastFailure := func(call *report) bool {
		return !call.Succeeded && (call.Attempt > 1 || strings.HasPrefix(job.Args, `"r`))
	}
	hasFailed := slices.ContainsFunc(r.reportsOf[member.id], mayBeLastFailure)
	isLateSuccess := job.Status == jobs.Succeeded && member.mayBeCancelled
	return hasFailed && job.Status != jobs.Failed || isLateSuccess
}

// randomMayBePoison reports whether a job may have failed at some point because it had lost its lease too often.
func randomMayBePoison(job *jobs.Record) bool {
	const text = "its process ended"
	lost := 0
	for _, attempt := range job.Attempts {
		if strings.Contains(attempt.Error, text) {
			lost++
		}
	}
	return lost > 1 || strings.Contains(job.Error, text)
}

func (r *randomRun) mayHaveFinishedBy(member *randomRequest, job *jobs.Record, deadline time.Time) bool {
	if job.Status == jobs.Cancelled {
		return member.firstCancelAt.Before(deadline)
	}
	return slices.ContainsFunc(r.reportsOf[member.id], func(call *report) bool {
		return call.IsHandler && call.End.Before(deadline) && (job.Status == jobs.Failed || call.Call == job.Result)
	})
}
