package jobstest_test

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// TestRandomModel takes one random step at a time, and compares every job with a model after each. A step is a request
// from an application or an operator, or a part of a delivery: the fetch, the start of the handler, or its return.
// Nothing happens by itself, because every lease and delay lasts an hour, so a seed repeats the same steps.
func TestRandomModel(t *testing.T) {
	tier.Long(t) // TestRandomModelWithBatches has all of its steps
	onEachDatabase(t, func(b *testbed) {
		p := newRandomPlay(b, nil)
		p.play(p.listSteps(), 400)
	})
}

// TestRandomModelWithBatches plays the same steps on a queue with all priorities, and adds those for batches.
func TestRandomModelWithBatches(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		p := newRandomPlay(b, []jobs.Priority{jobs.High, jobs.Low})
		p.play(slices.Concat(p.listSteps(), p.listBatchSteps()), 250)
	})
}

// randomPlay is the state of one TestRandomModel.
type randomPlay struct {
	*testbed
	randomModel
	random *rand.Rand
	began  time.Time

	classes  []jobs.Priority // begins with Normal
	admin    *jobs.Admin
	operator *randomInstance // also drains
	inserter *randomInstance // does nothing in the background, so only its inserts meet a failover
	workers  [2]*randomInstance

	receivers []*rheo.Receiver
	handlers  []*randomHandler     // those that have yet to return
	stalled   []*randomLeasedEvent // lost before their handlers started
	serial    int                  // makes names and revisions unique
	latest    *randomJob
	history   []string
	running   sync.WaitGroup
}

func (p *randomPlay) play(choices []randomStep, length int) {
	tier.NoRerun(p.t)
	var steps []randomStep
	for _, step := range choices {
		steps = append(steps, slices.Repeat([]randomStep{step}, step.weight)...)
	}
	if isSQLite(p.url) { // which is several times faster, and has the same rules
		length = length * 15 / 4
	}
	for range tier.Size(1, 10) {
		p.take(randomStep{name: "fail often", do: p.failOften})
		for range length {
			p.take(steps[p.random.IntN(len(steps))])
		}
		p.take(randomStep{name: "finish all", do: p.finishAll})
	}
}

type randomStep struct {
	name   string
	weight int
	do     func() // does nothing if no job is in the right state
}

// randomArgs is a job's payload. All of a job's data contains the word "secret", so that none can survive an erasure.
type randomArgs struct {
	Secret string `json:"secret"` // names the job
	Team   string `json:"team"`
}

var (
	randomExport = rheo.NewType[randomArgs]("export")
	randomImport = rheo.NewType[randomArgs]("import") // unknown to the consumer that drains
)

// randomInstance is one instance of the service, with its own connections and process name.
type randomInstance struct {
	*jobs.Table[*sql.Tx]
	db       *sql.DB
	txs      rheo.Transactor[*sql.Tx]
	process  string
	observer *randomObserver
}

const randomQueue = "modelled"

// randomNameClass returns the name of the stream that has a queue's jobs of one priority.
func randomNameClass(queue string, priority jobs.Priority) string {
	if priority == jobs.Normal {
		return queue
	}
	return queue + ":" + string(priority)
}

func (i *randomInstance) groupFor(priority jobs.Priority) *rheo.Group {
	return i.Stream().Client().Stream(randomNameClass(randomQueue, priority)).Group("workers")
}

// newRandomPlay uses jobs.Open if there are priorities, and otherwise jobs.New.
func newRandomPlay(b *testbed, priorities []jobs.Priority) *randomPlay {
	p := &randomPlay{testbed: b, random: rand.New(rand.NewPCG(tier.Seed(b.t), 0)), began: time.Now().Add(-time.Minute)}
	p.classes = append([]jobs.Priority{jobs.Normal}, priorities...)
	p.operator = p.openInstance("operator")
	p.inserter = p.openInstance("inserter")
	p.workers = [2]*randomInstance{p.openInstance("worker-1"), p.openInstance("worker-2")}
	b.t.Cleanup(p.running.Wait)
	p.admin = jobs.NewAdmin(p.operator.Stream().Client())
	return p
}

func (p *randomPlay) groupOf(j *randomJob) *rheo.Group { return p.operator.groupFor(j.priority) }

func (p *randomPlay) openInstance(process string) *randomInstance {
	ctx := p.t.Context()
	db, err := openDB(p.url, "")
	must(p.t, err)
	p.t.Cleanup(func() { _ = db.Close() })
	store := newStore(p.url, db)
	p.t.Cleanup(func() { _ = store.Close() })
	observer := &randomObserver{process: process}
	client := rheo.New(store, &rheo.Options{Logger: quiet, ProcessName: process, Observer: observer})
	stream, err := client.EnsureStream(ctx, randomQueue, &rheo.StreamConfig{Partitions: 2})
	must(p.t, err)
	group, err := stream.EnsureGroup(ctx, "workers", &rheo.GroupConfig{MaxAttempts: 1000, MinRetryDelay: time.Hour})
	must(p.t, err)
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	instance := &randomInstance{db: db, txs: txs, process: process, observer: observer}
	if len(p.classes) == 1 {
		instance.Table, err = jobs.New(ctx, group, txs, nil)
	} else {
		instance.Table, err = jobs.Open(ctx, client, txs, randomQueue, &jobs.Options{Priorities: p.classes[1:]})
	}
	must(p.t, err)
	return instance
}

func (p *randomPlay) listSteps() []randomStep {
	return []randomStep{
		{"insert", 8, p.insertJob},
		{"insert in a transaction", 2, p.insertJobsInTx},
		{"append", 4, p.appendJob},
		{"cancel", 3, p.cancelJob},
		{"cancel and insert", 3, p.replaceJob},
		{"cancel a scheduled event", 2, p.unschedule},
		{"fail over", 1, p.failOver},
		{"fetch", 4, p.fetchDue},
		{"start", 26, p.startAny},
		{"return", 18, p.endAny},
		{"lose a lease", 6, p.loseLease},
		{"start without the lease", 2, p.startStalled},
		{"drain", 2, p.drainDue},
		{"acknowledge without the table", 1, p.ackWithoutTable},
		{"hang", 2, p.hang},
		{"cancel by plan", 2, p.cancelByPlan},
		{"retry by plan", 5, p.retryByPlan},
		{"give up", 5, p.giveUpJob},
		{"redrive", 5, p.redriveJobs},
		{"replay", 4, p.replayJob},
		{"erase", 2, p.eraseJobs},
		{"trim", 1, p.trimLog},
		{"remove old jobs", 1, p.removeFinished},
		{"look up", 2, p.lookUp},
	}
}

func (p *randomPlay) take(step randomStep) {
	p.history = append(p.history, step.name+":")
	step.do()
	p.compare()
}

// note adds to the description of the current step.
func (p *randomPlay) note(format string, args ...any) {
	p.history[len(p.history)-1] += " " + fmt.Sprintf(format, args...)
}

func (p *randomPlay) require(isRight bool, format string, args ...any) {
	p.t.Helper()
	if !isRight {
		const shown = 100
		latest := strings.Join(p.history[max(0, len(p.history)-shown):], "\n")
		p.t.Fatalf("step %d: %s\nthe latest steps were:\n%s", len(p.history), fmt.Sprintf(format, args...), latest)
	}
}

func (p *randomPlay) must(err error) {
	p.t.Helper()
	p.require(err == nil, "%v", err)
}

func (p *randomPlay) oneIn(n int) bool { return p.random.IntN(n) == 0 }

// pick returns one of the jobs for which keep is true, or nil. It prefers the one that it picked last, because most
// mistakes show only when several things happen to the same job in a row.
func (p *randomPlay) pick(keep func(*randomJob) bool) *randomJob {
	candidates := p.filter(keep)
	if len(candidates) == 0 {
		return nil
	}
	j := candidates[p.random.IntN(len(candidates))]
	if slices.Contains(candidates, p.latest) && p.oneIn(2) {
		j = p.latest
	}
	p.latest = j
	p.note("%s (%s, %s)", j.args.Secret, j.status, j.place)
	return j
}

// pickFilter returns a filter that selects j, and all the jobs that it selects.
func (p *randomPlay) pickFilter(j *randomJob) (filter rheo.Filter, selected []*randomJob) {
	matches := func(other *randomJob) bool { return other == j }
	switch p.random.IntN(8) {
	case 0, 1:
		filter.Keys = []string{j.event.Key}
		matches = func(other *randomJob) bool { return other.event.Key == j.event.Key }
	case 2:
		filter.Where = []rheo.Condition{{Field: "payload.team", Op: "=", Value: j.args.Team}}
		matches = func(other *randomJob) bool { return other.args.Team == j.args.Team }
	case 3:
		filter.Where = []rheo.Condition{{Field: "metadata.owner", Op: "=", Value: j.args.Secret}}
	default:
		filter.IDs = []string{j.event.ID}
	}
	p.note("with %v %v", filter.Keys, filter.Where)
	return filter, p.filter(func(other *randomJob) bool { return !other.isErased && matches(other) })
}

// finishAll shows that no job is stuck and no key stays held.
func (p *randomPlay) finishAll() {
	for len(p.handlers) > 0 {
		p.endHandler(p.handlers[0], randomSucceed)
	}
	for _, j := range p.jobs {
		switch j.place {
		case randomScheduled:
			p.cancelEvent(j)
		case randomDelayed:
			p.replay(j)
		default:
		}
	}
	for range 2 { // a job may have to wait for a cancelled twin that comes later
		p.fetchDue()
		for _, j := range p.filter(func(j *randomJob) bool { return j.lease != nil }) {
			if p.start(j) == randomRuns {
				p.endHandler(j.latestRun, randomSucceed)
			}
		}
	}
	p.drainDue()
	for _, j := range p.filter(func(j *randomJob) bool { return j.place == randomDelayed }) { // last jobs of a type that the drain lacks
		p.finishWith(j, randomSucceed)
	}
	p.compare()
	p.compareErased()
	for _, j := range p.jobs {
		p.require(!j.hasRow || j.isFinished(), "the job %+v is stuck", j)
	}
	for _, priority := range p.classes {
		info, err := p.operator.groupFor(priority).Info(p.t.Context())
		p.must(err)
		p.require(info.Unfinished == 0, "%d events of the class %s are unfinished", info.Unfinished, priority)
	}
	p.require(p.count("rheo_jobs WHERE unique_key IS NOT NULL") == len(p.filter((*randomJob).keepsKey)), "the wrong keys are held")
	withPeriod := p.filter(func(j *randomJob) bool { return j.hasRow && j.hasPeriod && !j.isErased })
	p.require(p.count("rheo_jobs WHERE stopping_key <> ''") == len(withPeriod), "the wrong keys are saved")
}
