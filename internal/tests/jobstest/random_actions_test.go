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
	requeuedAt     time.Time // just after it
	isErased       bool
	members        []*randomRequest // not nil for the last job of a batch
	// firstCancelAt is just before the first request that may have cancelled or erased the job.
	firstCancelAt time.Time
}

func (r *randomRequest) expectCancellation() {
	if r.firstCancelAt.IsZero() {
		r.firstCancelAt = time.Now()
	}
}

func (r *randomRun) expectCancellations(key string) {
	for _, request := range r.requests {
		if request.key == key {
			request.expectCancellation()
		}
	}
}

func (r *randomRun) findRequest(id string) *randomRequest {
	i := slices.IndexFunc(r.requests, func(request *randomRequest) bool { return request.id == id })
	if i < 0 {
		r.t.Fatalf("nobody has asked for the job %s", id)
	}
	return r.requests[i]
}

// newEvent returns a job with one of the first keys.
func (r *randomRun) newEvent(keys int, mayBeUnique bool) rheo.Event {
	const letters = "eprcsstl"
	script := string([]byte{letters[r.random.IntN(len(letters))], letters[r.random.IntN(len(letters))]})
	event := Export.New(fmt.Sprint("key-", r.random.IntN(keys)), script)
	if mayBeUnique && r.random.IntN(3) > 0 {
		event = jobs.Unique(event)
	}
	return event
}

func (r *randomRun) pickClass(event rheo.Event) rheo.Event {
	return jobs.WithPriority(event, randomPriorities[r.random.IntN(len(randomPriorities))])
}

// newRequests returns jobs of any class, of which a few are delayed.
func (r *randomRun) newRequests(count int, newEvent func() rheo.Event) []jobs.Request {
	requests := make([]jobs.Request, count)
	for i := range requests {
		requests[i].Event = r.pickClass(newEvent())
		delay := time.Duration(r.random.IntN(200)) * time.Millisecond
		if r.random.IntN(6) == 0 {
			requests[i].At = time.Now().Add(delay)
		}
	}
	return requests
}

func (r *randomRun) takeStep() {
	const keys = 12
	event := r.newEvent(keys, true)
	key := event.Key
	age := r.random.IntN(30)
	switch n := r.random.IntN(120); {
	case n >= 115:
		r.retryBatch()
	case n >= 112:
		r.requestMany(r.newRequests(r.random.IntN(6), func() rheo.Event { return r.newEvent(keys, true) }))
	case n >= 100:
		newEvent := func() rheo.Event { return r.newEvent(4*keys, false) } // or a cancellation by key would reach most batches
		r.requestBatch(r.newRequests(r.random.IntN(4), newEvent), r.pickClass(newEvent()))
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
		r.redriveAll()
	}
}

func (r *randomRun) redriveAll() {
	for _, group := range r.groups {
		for letter, err := range group.DeadLetters(r.t.Context(), rheo.Filter{}) {
			must(r.t, err)
			r.redrivenIDs[randomJobID(letter.Stream, letter.ID)] = true
			_, err = group.RedriveAll(r.t.Context(), rheo.Filter{IDs: []string{letter.ID}})
			must(r.t, err)
		}
	}
}

// retryBatch retries the latest batch whose last job has finished.
func (r *randomRun) retryBatch() {
	for _, last := range slices.Backward(r.requests) {
		if len(last.members) == 0 || !slices.Contains([]jobs.Status{jobs.Succeeded, jobs.Failed}, r.get(last.id).Status) {
			continue
		}
		r.counts["retried batches"]++
		for _, member := range last.members {
			r.retry(member)
		}
		r.retry(last)
		return
	}
}

// request uses the app's own table, which comes from jobs.New, for half of the jobs.
func (r *randomRun) request(event rheo.Event, delay time.Duration) {
	insert := r.Insert
	if r.random.IntN(2) == 0 {
		insert = r.queue.Insert
		event = r.pickClass(event)
	}
	id, isNew, err := insert(r.t.Context(), event, delay)
	must(r.t, err)
	r.recordInsert(event, id, isNew)
}

func (r *randomRun) requestMany(requests []jobs.Request) {
	inserted, err := r.queue.InsertMany(r.t.Context(), requests)
	must(r.t, err)
	for i, request := range requests {
		r.recordInsert(request.Event, inserted[i].ID, inserted[i].IsNew)
	}
}

func (r *randomRun) requestBatch(members []jobs.Request, last rheo.Event) {
	id, memberIDs, err := r.queue.InsertBatch(r.t.Context(), members, last)
	must(r.t, err)
	r.recordBatch(members, last, id, memberIDs)
}

// recordBatch puts the last job at the end, where the next cancellation is most likely to find it.
func (r *randomRun) recordBatch(members []jobs.Request, last rheo.Event, id string, memberIDs []string) {
	batch := &randomRequest{id: id, key: last.Key, members: make([]*randomRequest, len(members))}
	for i, member := range members {
		batch.members[i] = &randomRequest{id: memberIDs[i], key: member.Event.Key}
	}
	r.requests = append(r.requests, batch.members...)
	r.requests = append(r.requests, batch)
}

func (r *randomRun) recordInsert(event rheo.Event, id string, isNew bool) {
	r.counts[fmt.Sprint("new: ", isNew)]++
	if isNew {
		r.requests = append(r.requests, &randomRequest{id: id, key: event.Key})
		return
	}
	twin := r.findRequest(id)
	if twin.key != event.Key || event.Metadata["rheo_unique"] == "" || !twin.cancelledAt.IsZero() || twin.isErased {
		r.t.Errorf("%+v was taken for a duplicate of %+v", event, twin)
	}
}

func (r *randomRun) cancelRequest(request *randomRequest) {
	request.expectCancellation()
	if r.cancel(request.id) {
		request.cancelledAt = time.Now()
		request.mayBeCancelled = true
	}
}

func (r *randomRun) cancelKey(key string, isByPlan bool) {
	ctx := r.t.Context()
	r.expectCancellations(key)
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
		request.requeuedAt = time.Now()
		request.cancelledAt = time.Time{}
		request.mayBeCancelled = false
	}
}

// erase takes the key of the latest job, which is likely to be running.
func (r *randomRun) erase(int) {
	key := r.requests[len(r.requests)-1].key
	r.expectCancellations(key)
	_, err := r.group.Stream().EraseKeys(r.t.Context(), key)
	must(r.t, err)
	for _, request := range r.requests {
		request.isErased = request.isErased || request.key == key
	}
}
