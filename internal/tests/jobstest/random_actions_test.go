package jobstest_test

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These are the requests that TestRandomSteps makes while its workers run.

// randomRequest is what the test has asked of one job.
type randomRequest struct {
	id, key string
	// cancelledAt is when Cancel returned true, unless a retry has followed. A cancellation by key doesn't say which
	// jobs it has reached, so it sets only mayBeCancelled.
	cancelledAt    time.Time
	mayBeCancelled bool
	retriedAt      time.Time // just before the latest retry that was accepted
	isErased       bool
}

func (r *randomRun) findRequest(id string) *randomRequest {
	i := slices.IndexFunc(r.requests, func(request *randomRequest) bool { return request.id == id })
	if i < 0 {
		r.t.Fatalf("nobody has asked for the job %s", id)
	}
	return r.requests[i]
}

func (r *randomRun) takeStep() {
	const letters = "eprcsstl"
	key := fmt.Sprint("key-", r.random.IntN(12))
	event := Export.New(key, string([]byte{letters[r.random.IntN(len(letters))], letters[r.random.IntN(len(letters))]}))
	if r.random.IntN(3) > 0 {
		event = jobs.Unique(event)
	}
	age := r.random.IntN(30)
	switch n := r.random.IntN(100); {
	case n < 60 || len(r.requests) == 0:
		r.request(event, time.Duration(max(0, n-50))*time.Millisecond)
	case n < 63:
		err := r.insertInTx(r.t.Context(), event, func() error { return errBusy })
		expect(r.t, errors.Is(err, errBusy), true)
	case n < 73:
		r.requests = append(r.requests, &randomRequest{id: "jobs/" + r.append(event)[0].ID, key: key})
	case n < 81:
		r.cancelRequest(r.requests[max(0, len(r.requests)-1-age/3)])
	case n < 86:
		r.cancelKey(key, n%2 == 0)
		r.request(event, 0)
	case n < 97:
		r.retry(r.requests[max(0, len(r.requests)-1-age)])
	default:
		r.redrive()
	}
}

func (r *randomRun) request(event rheo.Event, delay time.Duration) {
	id, isNew, err := r.Insert(r.t.Context(), event, delay)
	must(r.t, err)
	r.counts[fmt.Sprint("new: ", isNew)]++
	if isNew {
		r.requests = append(r.requests, &randomRequest{id: id, key: event.Key})
		return
	}
	twin := r.findRequest(id)
	if twin.key != event.Key || event.Metadata == nil || !twin.cancelledAt.IsZero() || twin.isErased {
		r.t.Errorf("%+v was taken for a duplicate of %+v", event, twin)
	}
}

func (r *randomRun) cancelRequest(request *randomRequest) {
	if r.cancel(request.id) {
		request.cancelledAt = time.Now()
		request.mayBeCancelled = true
	}
}

func (r *randomRun) cancelKey(key string, isByPlan bool) {
	ctx := r.t.Context()
	if isByPlan {
		plan, err := r.admin.PlanCancel(ctx, jobs.Filter{Filter: rheo.Filter{Keys: []string{key}}})
		must(r.t, err)
		_, err = plan.Apply(ctx)
		must(r.t, err)
	} else {
		_, err := r.CancelKey(ctx, key)
		must(r.t, err)
	}
	for _, request := range r.requests {
		if request.key == key {
			job, _ := r.Get(ctx, request.id) // an appended event may have no row yet
			request.mayBeCancelled = request.mayBeCancelled || job.Status != jobs.Succeeded
		}
	}
}

func (r *randomRun) retry(request *randomRequest) {
	plan, err := r.admin.PlanRetry(r.t.Context(), jobs.Filter{Filter: rheo.Filter{IDs: []string{request.id}}})
	must(r.t, err)
	before := time.Now()
	outcome, err := plan.Apply(r.t.Context())
	must(r.t, err)
	if outcome.Changed > 0 {
		r.counts["retries"]++
		request.retriedAt = before
		request.cancelledAt = time.Time{}
		request.mayBeCancelled = false
	}
}

// erase takes the key of the latest job, which is likely to be running.
func (r *randomRun) erase(int) {
	key := r.requests[len(r.requests)-1].key
	_, err := r.group.Stream().EraseKeys(r.t.Context(), key)
	must(r.t, err)
	for _, request := range r.requests {
		request.isErased = request.isErased || request.key == key
	}
}
