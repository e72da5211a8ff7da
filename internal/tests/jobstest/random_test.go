package jobstest_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// Two worker processes print what their handlers do, while the test inserts, cancels and breaks things at random. In
// the end it compares their output with the table, for the guarantees in the comment of package jobs.

const randomLease = time.Second

// report is a line of a worker's output. It prints one when a delivery or a handler begins, and one when it ends.
type report struct {
	Call       string // identifies the delivery
	IsHandler  bool   // false for the whole delivery
	Job, Key   string
	IsUnique   bool
	Begin, End time.Time
	Succeeded  bool
}

func (r *report) overlaps(other *report) bool {
	return r.Begin.Before(other.End) && other.Begin.Before(r.End)
}

func reportCall(call string, d *rheo.Delivery, isHandler bool, do func() error) error {
	r := report{Call: call, IsHandler: isHandler, Job: "jobs/" + strings.TrimPrefix(d.ID, "jobs/"), Key: d.Key, Begin: time.Now()}
	r.IsUnique = d.Metadata["rheo_unique"] != ""
	fmt.Println(string(rheo.JSON(r)))
	defer func() {
		r.End = time.Now()
		fmt.Println(string(rheo.JSON(r)))
	}()
	err := do()
	r.Succeeded = err == nil
	return err
}

type callKey struct{}

// runRandomWorker handles jobs whose payload is a script, with one letter for each attempt.
func runRandomWorker(ctx context.Context, a *app) error {
	play := func(ctx context.Context, d *rheo.Delivery, script string) error {
		letter := script[min(d.Attempt, len(script))-1]
		duration := 5 * time.Millisecond
		if letter == 'l' { // long enough to be cancelled or interrupted
			duration = 600 * time.Millisecond
		}
		select {
		case <-time.After(duration):
		case <-ctx.Done():
			return ctx.Err()
		}
		switch {
		case letter == 'e':
			return errBusy
		case letter == 'p':
			panic("oops")
		case letter == 'r':
			return rheo.Reject(errBusy)
		case letter == 'c' && d.Progress == "":
			return rheo.Continue("second step")
		}
		return nil
	}
	work := func(ctx context.Context, d *rheo.Delivery, script string) error {
		call := ctx.Value(callKey{}).(string)
		err := reportCall(call, d, true, func() error { return play(ctx, d, script) })
		if err != nil {
			return err
		}
		jobs.SetResult(ctx, call)
		if strings.Contains(script, "t") {
			return a.completeInTx(ctx, d, script)
		}
		return nil
	}
	next := rheo.Route(a.handle(Export, work, rheo.Policy{MaxAttempts: 2}))
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		call := rand.Text()
		return reportCall(call, d, false, func() error { return next(context.WithValue(ctx, callKey{}, call), d) })
	}
	fmt.Println("ready")
	return a.Run(ctx, handler, &rheo.ConsumerOptions{IgnoreOutages: true, LeaseDuration: randomLease, StopTimeout: 50 * time.Millisecond})
}

// randomRun is the state of one TestRandomSteps.
type randomRun struct {
	*testbed
	random  *mathrand.Rand
	workers [2]*process
	proxies [2]*testservers.Proxy // nil on SQLite
	urls    [2]string

	ids          []string
	cancelledIDs map[string]bool
	givenUpIDs   map[string]bool
	outages      []*report
	reports      []*report
	counts       map[string]int
}

func TestRandomSteps(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		tier.NoRerun(b.t)
		r := &randomRun{
			testbed: b, random: mathrand.New(mathrand.NewPCG(tier.Seed(b.t), 0)),
			cancelledIDs: map[string]bool{}, givenUpIDs: map[string]bool{}, counts: map[string]int{},
		}
		for i := range r.workers {
			r.urls[i] = b.url
			if !isSQLite(b.url) {
				r.proxies[i], r.urls[i] = b.newProxy()
			}
			r.startWorker(i)
		}
		// Every kind of trouble happens, at a random point and to a random worker.
		troubles := []func(worker int){r.crash, r.crash, r.deploy, r.loseLeases, r.loseLeases, r.giveUp, r.loseReplies, r.cutOff}
		for range tier.Size(1, 10) {
			for _, i := range r.random.Perm(len(troubles)) {
				for range 20 + r.random.IntN(40) {
					r.takeStep()
				}
				troubles[i](r.random.IntN(len(r.workers)))
			}
		}

		must(b.t, b.group.WaitFor(b.t.Context(), rheo.End))
		waitFor(b.t, "0", func() string {
			return fmt.Sprint(b.count("rheo_jobs WHERE status IN ('queued', 'running', 'retrying')"))
		})
		for i, worker := range r.workers {
			worker.stop()
			r.collect(i, time.Now())
		}
		r.checkStatuses()
		r.checkTwins()
		expect(b.t, b.count("rheo_jobs WHERE unique_key IS NOT NULL"), 0)
		b.t.Log(r.counts)
	})
}

func (r *randomRun) startWorker(i int) {
	r.workers[i] = r.startProcessOn("random", r.urls[i])
	expect(r.t, receive(r.t, r.workers[i].started), "ready")
}

// collect reads the output of a worker that has ended. The calls that it never finished ended with it.
func (r *randomRun) collect(worker int, endedAt time.Time) {
	latest := map[string]*report{}
	for lines := r.workers[worker].started; len(lines) > 0; {
		line := new(report)
		must(r.t, json.Unmarshal([]byte(<-lines), line))
		if line.End.IsZero() {
			line.End = endedAt
		}
		latest[fmt.Sprint(line.Call, line.IsHandler)] = line
	}
	for _, line := range latest {
		r.reports = append(r.reports, line)
	}
}

func (r *randomRun) takeStep() {
	const letters = "eprcsstl"
	ctx := r.t.Context()
	key := fmt.Sprint(r.random.IntN(12))
	event := Export.New(key, string([]byte{letters[r.random.IntN(len(letters))], letters[r.random.IntN(len(letters))]}))
	if r.random.IntN(3) > 0 {
		event = jobs.Unique(event)
	}
	pick := r.random.Int()
	switch n := r.random.IntN(100); {
	case n < 75:
		id, isNew, err := r.Insert(ctx, event, time.Duration(max(0, n-65))*time.Millisecond)
		must(r.t, err)
		r.counts[fmt.Sprint("new: ", isNew)]++
		if isNew {
			r.ids = append(r.ids, id)
		} else if twin := r.get(id); twin.Key != key || event.Metadata == nil {
			r.t.Errorf("%+v was taken for a duplicate of %+v", event, twin)
		}
	case n < 85:
		r.ids = append(r.ids, "jobs/"+r.append(event)[0].ID)
	case n < 93 && len(r.ids) > 0:
		id := r.ids[len(r.ids)-1-pick%min(len(r.ids), 10)]
		r.cancelledIDs[id] = r.cancel(id) || r.cancelledIDs[id]
	case n < 97:
		_, err := r.CancelKey(ctx, key)
		must(r.t, err)
		for _, id := range r.ids {
			job, _ := r.Get(ctx, id) // an appended event may have no row yet
			r.cancelledIDs[id] = r.cancelledIDs[id] || job.Key == key && job.Status != jobs.Succeeded
		}
	default:
		r.redrive()
	}
}

func (r *randomRun) crash(worker int) {
	killedAt := time.Now()
	r.workers[worker].kill()
	r.collect(worker, killedAt)
	r.startWorker(worker)
}

func (r *randomRun) deploy(worker int) {
	stoppedAt := time.Now()
	r.workers[worker].stop()
	r.collect(worker, stoppedAt)
	r.startWorker(worker)
}

func (r *randomRun) listInFlight() []rheo.PendingEvent {
	pending, err := rheo.Collect(r.group.Pending(r.t.Context()))
	must(r.t, err)
	return slices.DeleteFunc(pending, func(e rheo.PendingEvent) bool { return e.Consumer == "" })
}

// loseLeases replays the events that are in flight, whose handlers find out only at their next renewal.
func (r *randomRun) loseLeases(int) {
	for _, e := range r.listInFlight() {
		_, err := r.group.Replay(r.t.Context(), rheo.Filter{IDs: []string{e.ID}})
		must(r.t, err)
	}
}

func (r *randomRun) giveUp(int) {
	events := r.listInFlight()
	for _, e := range events {
		r.givenUpIDs["jobs/"+strings.TrimPrefix(e.ID, "jobs/")] = true
	}
	_, err := r.group.GiveUpInFlight(r.t.Context(), events...)
	must(r.t, err)
}

// loseReplies leaves a worker in doubt about its writes.
func (r *randomRun) loseReplies(worker int) {
	if r.proxies[worker] == nil {
		return
	}
	r.proxies[worker].Swallow(true)
	for range 20 {
		r.takeStep()
	}
	r.proxies[worker].Swallow(false)
}

// cutOff is an outage that outlasts the leases. On SQLite, it is a transaction that keeps the write lock.
func (r *randomRun) cutOff(worker int) {
	outage := &report{Begin: time.Now()}
	if r.proxies[worker] == nil {
		must(r.t, r.inTx(r.t.Context(), func(insertFunc) error {
			<-time.After(randomLease * 3 / 2)
			return nil
		}))
	} else {
		r.proxies[worker].Refuse(true)
		r.proxies[worker].Cut()
		<-time.After(randomLease * 3 / 2)
		r.proxies[worker].Refuse(false)
	}
	outage.End = time.Now()
	r.outages = append(r.outages, outage)
}

func (r *randomRun) findDelivery(handler *report) *report {
	return r.reports[slices.IndexFunc(r.reports, func(d *report) bool { return d.Call == handler.Call && !d.IsHandler })]
}

// mayHaveLostLease reports whether the event was taken from the handler, or delivered to another one meanwhile.
func (r *randomRun) mayHaveLostLease(handler *report) bool {
	delivery := r.findDelivery(handler)
	isRival := func(other *report) bool {
		return other.Job == handler.Job && other.Call != handler.Call && other.overlaps(delivery)
	}
	isPoison := strings.Contains(r.get(handler.Job).Error, "its process ended") // its lease has expired several times
	return isPoison || r.givenUpIDs[handler.Job] || slices.ContainsFunc(r.outages, delivery.overlaps) || slices.ContainsFunc(r.reports, isRival)
}

func (r *randomRun) checkStatuses() {
	letters, err := rheo.Collect(r.group.DeadLetters(r.t.Context(), rheo.Filter{}))
	must(r.t, err)
	for _, id := range r.ids {
		isDead := slices.ContainsFunc(letters, func(letter rheo.DeadLetter) bool { return strings.HasSuffix(id, letter.ID) })
		job, err := r.Get(r.t.Context(), id)
		if err != nil && isDead { // an appended event was given up before it got its row
			continue
		}
		must(r.t, err)
		r.counts[string(job.Status)]++
		hasResult := false
		for _, handler := range r.reports {
			if handler.Job != id || !handler.IsHandler || !handler.Succeeded {
				continue
			}
			hasResult = hasResult || handler.Call == job.Result
			if r.findDelivery(handler).Succeeded && !r.mayHaveLostLease(handler) && !strings.Contains(job.Args, "t") && handler.Call != job.Result {
				r.t.Errorf("the handler %+v has succeeded, but its job is %+v", handler, job)
			}
		}
		switch {
		case job.Status == jobs.Succeeded && !hasResult:
			r.t.Errorf("no handler has succeeded with the result of %+v", job)
		case job.Status == jobs.Failed && !isDead:
			r.t.Errorf("%+v has no dead letter", job)
		case job.Status == jobs.Cancelled && !r.cancelledIDs[id] && !strings.Contains(job.Error, "has the same key"):
			r.t.Errorf("nobody has cancelled %+v", job)
		}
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
