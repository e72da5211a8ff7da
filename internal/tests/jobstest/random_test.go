package jobstest_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// In TestRandomSteps, two worker processes print what their handlers do, while the test makes requests and breaks things
// at random. In the end it compares their output and its requests with the table. It finds races, but has to allow for
// whatever a slow machine can cause, so the exact rules are left to TestRandomModel.

// randomRun is the state of one TestRandomSteps or TestCrashesUnderBatches.
type randomRun struct {
	*testbed
	random  *rand.Rand
	workers [2]*process
	proxies [2]*testservers.Proxy // nil on SQLite
	urls    [2]string

	queue  *randomWorker // the test's own, which only inserts
	groups []*rheo.Group // of all classes

	admin       *jobs.Admin
	requests    []*randomRequest
	givenUpIDs  map[string]bool
	replayedIDs map[string]bool
	redrivenIDs map[string]bool
	outages     []*report
	stalls      []*report // when a worker could neither save nor renew its leases, although they may have lasted
	reports     []*report
	reportsOf   map[string][]*report // by job
	counts      map[string]int
}

func TestRandomSteps(t *testing.T) {
	onDatabases(t, oneOrAll("mysql"), func(b *testbed) {
		r := newRandomRun(b)
		// Every kind of trouble happens, at a random point and to a random worker.
		troubles := []func(worker int){
			r.crash, r.crash, r.deploy, r.loseLeases, r.loseLeases, r.giveUp, r.loseReplies, r.cutOff, r.failOver, r.restartConnections, r.erase,
			r.drain,
		}
		for range tier.Size(1, 10) {
			for _, i := range r.random.Perm(len(troubles)) {
				for range 15 + r.random.IntN(30) {
					r.takeStep()
				}
				troubles[i](r.random.IntN(len(r.workers)))
			}
		}

		r.finish()
		r.checkJobs()
		r.checkBatches()
		r.checkTwins()
		expect(b.t, b.count("rheo_jobs WHERE unique_key IS NOT NULL OR stopping_key <> ''"), 0)
		b.t.Log(r.counts)
	})
}

func newRandomRun(b *testbed) *randomRun {
	tier.NoRerun(b.t)
	r := &randomRun{
		testbed: b, random: rand.New(rand.NewPCG(tier.Seed(b.t), 0)),
		givenUpIDs: map[string]bool{}, replayedIDs: map[string]bool{}, redrivenIDs: map[string]bool{},
		reportsOf: map[string][]*report{}, counts: map[string]int{},
	}
	r.openClasses()
	for i := range r.workers {
		r.urls[i] = b.url
		if !isSQLite(b.url) {
			r.proxies[i], r.urls[i] = b.newProxy()
		}
		r.startWorker(i)
	}
	return r
}

// openClasses prepares what the test needs besides its app, on the same connections.
func (r *randomRun) openClasses() {
	var err error
	r.queue, err = openRandomWorker(r.t.Context(), r.app, r.url)
	must(r.t, err)
	client := r.Stream().Client()
	r.admin = jobs.NewAdmin(client)
	r.groups = nil
	for _, priority := range randomPriorities {
		r.groups = append(r.groups, client.Stream(randomNameClass(r.Stream().Name(), priority)).Group(r.group.Name()))
	}
}

// finish lets the workers run until no job is left, and then stops them.
func (r *randomRun) finish() {
	awaitEvents := func() {
		for _, group := range r.groups {
			must(r.t, group.WaitFor(r.t.Context(), rheo.End))
		}
	}
	awaitEvents()
	waitFor(r.t, "0 unfinished, 0 waiting", func() string {
		const unfinished = "rheo_jobs WHERE status IN ('waiting', 'queued', 'running', 'retrying')"
		return fmt.Sprintf("%d unfinished, %d waiting", r.count(unfinished), r.count("rheo_jobs WHERE status = 'waiting'"))
	})
	awaitEvents() // those of the last jobs that were published meanwhile
	for _, worker := range r.workers {
		worker.stop()
		r.collect(worker.started, time.Now())
	}
}

func (r *randomRun) startWorker(i int) {
	r.workers[i] = r.startProcessOn("random", r.urls[i])
	expect(r.t, receive(r.t, r.workers[i].started), "ready")
}

// collect reads the output of a worker that has ended. The calls that it never finished ended with it.
func (r *randomRun) collect(lines <-chan string, endedAt time.Time) {
	r.stalls = append(r.stalls, &report{Begin: endedAt, End: time.Now()})
	latest := map[string]*report{}
	for len(lines) > 0 {
		line := new(report)
		must(r.t, json.Unmarshal([]byte(<-lines), line))
		if line.End.IsZero() {
			line.End = endedAt
		}
		latest[fmt.Sprint(line.Call, line.IsHandler)] = line
	}
	for _, line := range latest {
		r.reports = append(r.reports, line)
		r.reportsOf[line.Job] = append(r.reportsOf[line.Job], line)
	}
}

// drain is a third worker for a moment, in the test's own process.
func (r *randomRun) drain(int) {
	lines := make(chan string, 100_000)
	w, closeApp, err := openReportingWorker(r.t.Context(), r.url, func(line string) { lines <- line })
	must(r.t, err)
	defer closeApp()
	_, err = w.newConsumer().Drain(r.t.Context())
	must(r.t, err)
	r.collect(lines, time.Now())
}

func (r *randomRun) crash(worker int) {
	killedAt := time.Now()
	r.workers[worker].kill()
	r.collect(r.workers[worker].started, killedAt)
	r.startWorker(worker)
}

func (r *randomRun) deploy(worker int) {
	stoppedAt := time.Now()
	r.workers[worker].stop()
	r.collect(r.workers[worker].started, stoppedAt)
	r.startWorker(worker)
}

func (r *randomRun) listInFlight(group *rheo.Group) []rheo.PendingEvent {
	pending, err := rheo.Collect(group.Pending(r.t.Context()))
	must(r.t, err)
	return slices.DeleteFunc(pending, func(e rheo.PendingEvent) bool { return e.Consumer == "" })
}

// loseLeases replays the events that are in flight, whose handlers find out only at their next renewal.
func (r *randomRun) loseLeases(int) {
	for _, group := range r.groups {
		for _, e := range r.listInFlight(group) {
			r.replayedIDs[randomJobID(group.Stream().Name(), e.ID)] = true
			_, err := group.Replay(r.t.Context(), rheo.Filter{IDs: []string{e.ID}})
			must(r.t, err)
		}
	}
}

func (r *randomRun) giveUp(int) {
	for _, group := range r.groups {
		events := r.listInFlight(group)
		for _, e := range events {
			r.givenUpIDs[randomJobID(group.Stream().Name(), e.ID)] = true
		}
		_, err := group.GiveUpInFlight(r.t.Context(), events...)
		must(r.t, err)
	}
}

// loseReplies leaves a worker in doubt about its writes.
func (r *randomRun) loseReplies(worker int) {
	if r.proxies[worker] == nil {
		return
	}
	began := time.Now()
	r.proxies[worker].Swallow(true)
	for range 20 {
		r.takeStep()
	}
	r.proxies[worker].Swallow(false)
	r.stalls = append(r.stalls, &report{Begin: began, End: time.Now()})
}

// failOver adds a job that leaves the idle connections of its worker read-only.
func (r *randomRun) failOver(int) { r.request(Export.New("failover", "fs"), 0) }

func (r *randomRun) restartConnections(worker int) {
	if r.proxies[worker] != nil {
		r.proxies[worker].Cut()
	}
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
