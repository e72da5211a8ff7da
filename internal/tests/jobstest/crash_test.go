package jobstest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// TestCrashesUnderBatches keeps the workers of TestRandomSteps busy with small batches, so that a crash of theirs or of
// the database is likely to hit one that is being published. No operator repairs anything, so every job has to end as its
// script says, and every last job has to be in the log exactly once.
func TestCrashesUnderBatches(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, kind := range oneOrAll("postgres") {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := newCrashRun(t, kind)
			troubles := []func(worker int){
				c.crash, c.crash, c.crashAll, c.crashServer, c.cutWorker, c.cutWorker, c.cutInserts, c.drain, c.withdrawLastJobs,
			}
			for range tier.Size(1, 15) {
				for _, i := range c.random.Perm(len(troubles)) {
					c.addBatches()
					troubles[i](c.random.IntN(len(c.workers)))
				}
			}
			c.finish()
			c.finishUnseen()
			c.recordDoubtful()
			c.checkJobs()
			c.checkBatches()
			c.checkScripts()
			t.Log(c.counts)
		})
	}
}

// The success of a job that isn't unique is saved after its handler has returned, so neither the job's event nor its batch
// may finish before that has worked.
func TestLastMemberEndsDuringAnOutage(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		queue, err := openRandomWorker(t.Context(), b.app, b.url)
		must(t, err)
		id, memberIDs, err := queue.InsertBatch(t.Context(), []jobs.Request{{Event: Export.New("alice", "")}}, Export.New("alice", ""))
		must(t, err)
		proxy, url := b.newProxy()
		worker, logged := b.openLoggingApp(url)
		b.run(worker, b.newHandler(worker, rheo.Policy{}), nil)
		member := b.nextCall(memberIDs[0])
		proxy.Refuse(true)
		proxy.Cut()
		member.end(nil)
		logged.await(t, "cannot save a job")
		expect(t, b.describe(id), "waiting/0")

		proxy.Refuse(false)
		last := b.nextCall(id) // and not the member again
		expect(t, jobs.BatchOf(last.Event), jobs.Batch{Succeeded: 1})
		last.end(nil)
		b.awaitGroup("0 unfinished, 0 dead")
	})
}

type crashRun struct {
	*randomRun
	server   crashableServer // nil on SQLite
	serial   int
	doubtful []doubtfulBatch
}

// doubtfulBatch is one whose insert has returned [rheo.ErrAmbiguous].
type doubtfulBatch struct {
	members   []jobs.Request
	last      rheo.Event
	id        string
	memberIDs []string
}

type crashableServer interface {
	Address() string
	Kill(testing.TB)
	Restart(testing.TB)
}

func newCrashRun(t *testing.T, kind string) *crashRun {
	t.Helper()
	if kind == "sqlite" {
		return &crashRun{randomRun: newRandomRun(newTestbed(t, kind))}
	}
	c := new(crashRun)
	b := &testbed{t: t, kind: kind}
	if kind == "postgres" {
		server := testservers.OwnPostgres(t)
		b.url = server.Database(t)
		c.server = server
	} else {
		server := testservers.OwnMySQL(t)
		b.url = server.DSN(server.CreateDatabase(t))
		c.server = server
	}
	b.address = c.server.Address()
	b.app = b.openApp()
	c.randomRun = newRandomRun(b)
	return c
}

// newBatch gives all of a batch's jobs the same key, which no other batch has.
func (c *crashRun) newBatch(size int) (members []jobs.Request, last rheo.Event) {
	c.serial++
	scripts := []string{"s", "s", "s", "s", "t", "cs", "es", "ee", "r"}
	newEvent := func() rheo.Event {
		return Export.New(fmt.Sprint("key-", c.serial), scripts[c.random.IntN(len(scripts))])
	}
	return c.newRequests(size, newEvent), c.pickClass(newEvent())
}

// addBatches returns once the workers are publishing.
func (c *crashRun) addBatches() {
	var added []*randomRequest
	for range 10 {
		c.requestBatch(c.newBatch(c.random.IntN(4)))
		last := c.requests[len(c.requests)-1]
		if len(last.members) == 0 {
			continue
		}
		added = append(added, last)
		if c.random.IntN(5) == 0 {
			c.cancelRequest(last.members[0])
		}
	}
	c.requestBatch(c.newBatch(20))
	added = append(added, c.requests[len(c.requests)-1])
	isPublished := func(last *randomRequest) bool { return c.get(last.id).Status != jobs.Waiting }
	waitFor(c.t, "true", func() string { return fmt.Sprint(slices.ContainsFunc(added, isPublished)) })
}

// crashAll leaves no process that has seen a member finish.
func (c *crashRun) crashAll(int) {
	for _, worker := range c.workers {
		killedAt := time.Now()
		worker.kill()
		c.collect(worker.started, killedAt)
	}
	for i := range c.workers {
		c.startWorker(i)
	}
}

// crashServer leaves the workers to reconnect by themselves.
func (c *crashRun) crashServer(worker int) {
	if c.server == nil {
		c.cutOff(worker)
		return
	}
	outage := &report{Begin: time.Now()}
	c.server.Kill(c.t)
	c.server.Restart(c.t)
	c.app.close()
	c.app = c.openApp()
	c.openClasses()
	outage.End = time.Now()
	c.outages = append(c.outages, outage)
}

// cutWorker leaves a worker in doubt about whatever it is writing, several times.
func (c *crashRun) cutWorker(worker int) {
	proxy := c.proxies[worker]
	if proxy == nil {
		c.crash(worker)
		return
	}
	outage := &report{Begin: time.Now()}
	for range 5 {
		proxy.Swallow(true)
		c.requestBatch(c.newBatch(1))
		proxy.Swallow(false)
		c.requestBatch(c.newBatch(1))
	}
	outage.End = time.Now()
	c.outages = append(c.outages, outage)
}

// withdrawLastJobs finishes many batches at once, and cancels or erases their last jobs while the workers are publishing them.
func (c *crashRun) withdrawLastJobs(int) {
	c.serial++
	memberKey := fmt.Sprint("key-", c.serial)
	lastKey := memberKey + "-last"
	const batches = 30
	for range batches {
		member := jobs.Request{Event: Export.New(memberKey, "s"), At: time.Now().Add(time.Hour)}
		c.requestBatch([]jobs.Request{member}, c.pickClass(Export.New(lastKey, "s")))
	}
	c.cancelKey(memberKey, false)
	waitFor(c.t, "true", func() string {
		counts, err := c.admin.Count(c.t.Context(), jobs.Filter{Filter: rheo.Filter{Keys: []string{lastKey}}}, 0)
		must(c.t, err)
		return fmt.Sprint(counts[jobs.Waiting] < batches)
	})
	c.counts["withdrawals"]++
	if c.counts["withdrawals"]%2 == 0 {
		c.erase(0)
	} else {
		c.cancelKey(lastKey, false)
	}
}

// cutInserts loses the reply to each round trip of an insert in turn, until one gets through.
func (c *crashRun) cutInserts(int) {
	if c.server == nil {
		return
	}
	proxy, url := c.newProxy()
	a, err := openSQL(c.t.Context(), url, "", nil)
	must(c.t, err)
	defer a.close()
	inserter, err := openRandomWorker(c.t.Context(), a, url)
	must(c.t, err)
	for nth := int64(1); ; nth++ {
		members, last := c.newBatch(3)
		proxy.CutAt(nth, true)
		id, memberIDs, err := inserter.InsertBatch(c.t.Context(), members, last)
		proxy.Refuse(false)
		if err == nil {
			c.recordBatch(members, last, id, memberIDs)
			return
		}
		c.counts["cut inserts"]++
		if errors.Is(err, rheo.ErrAmbiguous) {
			c.doubtful = append(c.doubtful, doubtfulBatch{members, last, id, memberIDs})
		}
	}
}

// finishUnseen ends a batch while no worker is running, and leaves the next one no delivery that could remind it.
func (c *crashRun) finishUnseen() {
	members, last := c.newBatch(1)
	members[0].At = time.Now().Add(time.Hour)
	c.requestBatch(members, last)
	c.cancelRequest(c.requests[len(c.requests)-1].members[0])
	for i := range c.workers {
		c.startWorker(i)
	}
	c.finish()
}

// recordDoubtful goes by the last job alone, so that checkJobs finds a batch that was inserted in part.
func (c *crashRun) recordDoubtful() {
	for _, batch := range c.doubtful {
		_, err := c.Get(c.t.Context(), batch.id)
		if errors.Is(err, rheo.ErrNotFound) {
			continue
		}
		must(c.t, err)
		c.counts["cut inserts that committed"]++
		c.recordBatch(batch.members, batch.last, batch.id, batch.memberIDs)
	}
}

// checkScripts allows for the failures that the troubles can cause: a job that loses its lease too often, and one
// whose own transaction fails.
func (c *crashRun) checkScripts() {
	for _, request := range c.requests {
		job, err := c.admin.Get(c.t.Context(), request.id)
		must(c.t, err)
		want := jobs.Succeeded
		if job.Args == `"r"` || job.Args == `"ee"` {
			want = jobs.Failed
		}
		mayFail := randomMayBePoison(&job) || strings.Contains(job.Args, "t")
		isExcused := job.Status == jobs.Failed && mayFail || job.Status == jobs.Cancelled && request.mayBeCancelled
		if job.Status != want && !isExcused && !request.isErased {
			c.t.Errorf("%+v should have %s", job, want)
		}
	}
}
