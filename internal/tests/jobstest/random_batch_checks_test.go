package jobstest_test

import (
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These checks compare each batch with the logs and with what the workers have printed. A last job's counts are a
// snapshot, and an operator can change a member afterwards, so they rely on the members that have finished once and for all.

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

func (r *randomRun) checkBatch(last *randomRequest, published jobs.Batch) {
	r.counts["batches"]++
	startedAt := time.Now()
	counts := []jobs.Batch{published}
	for _, handler := range r.reportsOf[last.id] {
		if !handler.IsHandler {
			continue
		}
		counts = append(counts, handler.Batch)
		r.checkRetriedMembers(last, handler)
		if handler.Begin.Before(startedAt) {
			startedAt = handler.Begin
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
	for _, got := range counts {
		isComplete := got.Unfinished == 0 && got.Succeeded+got.Failed+got.Cancelled == len(last.members)
		if !isComplete || got.Succeeded < certain.Succeeded || got.Failed < certain.Failed || got.Cancelled < certain.Cancelled {
			r.t.Errorf("the last job %s has the counts %+v, but its %d members include %+v", last.id, got, len(last.members), certain)
		}
	}
}

// checkRetriedMembers requires that a last job has waited for the members that were retried before its delivery.
func (r *randomRun) checkRetriedMembers(last *randomRequest, handler *report) {
	if handler.IsNextStep {
		return
	}
	for _, member := range last.members {
		if member.requeuedAt.IsZero() || member.requeuedAt.After(r.findDelivery(handler).Begin) {
			continue
		}
		job, err := r.admin.Get(r.t.Context(), member.id)
		must(r.t, err)
		mayEndWithoutHandler := !member.firstCancelAt.IsZero() || r.givenUpIDs[member.id] || randomMayBePoison(&job) ||
			strings.Contains(job.Error, "its event was not redelivered")
		hasRun := slices.ContainsFunc(r.reportsOf[member.id], func(call *report) bool {
			return call.IsHandler && call.Begin.After(member.retriedAt) && call.End.Before(handler.Begin)
		})
		r.counts["awaited retries"]++
		if !hasRun && !mayEndWithoutHandler {
			r.t.Errorf("%+v has not waited for its retried member %+v", handler, job)
		}
	}
}

// mayHaveFinishedTwice reports whether a member may have been counted with another status than it has now.
func (r *randomRun) mayHaveFinishedTwice(member *randomRequest, job *jobs.Record) bool {
	isRepaired := !member.retriedAt.IsZero() || r.redrivenIDs[member.id] || r.replayedIDs[member.id] || r.givenUpIDs[member.id]
	isLateSuccess := job.Status == jobs.Succeeded && member.mayBeCancelled
	return member.isErased || isRepaired || isLateSuccess || randomMayBePoison(job)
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
