package costtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store"
)

// jobTable has the methods of jobs.Table that don't depend on the transaction type.
type jobTable interface {
	InsertBatch(ctx context.Context, members []jobs.Request, last rheo.Event) (string, []string, error)
	Insert(ctx context.Context, event rheo.Event, delay time.Duration) (string, bool, error)
	CancelKey(ctx context.Context, key string) (bool, error)
	RemoveOld(ctx context.Context, age time.Duration) (int64, error)
	drain(ctx context.Context) error
}

var exportJob = rheo.NewType[string]("export")

// exportTable runs jobs that fail if their argument says so.
type exportTable[X any] struct{ *jobs.Table[X] }

func (t exportTable[X]) drain(ctx context.Context) error {
	work := func(_ context.Context, _ *rheo.Delivery, args string) error {
		if args == "fail" {
			return rheo.Reject(errors.New("the export failed"))
		}
		return nil
	}
	handler := rheo.Route(jobs.Handle(t.Table, exportJob, work, rheo.Policy{}))
	return errorOf(t.NewConsumer(handler, &rheo.ConsumerOptions{Concurrency: 64}).Drain(ctx))
}

func openJobsWith[X any](t *testing.T, txs rheo.Transactor[X]) func(*rheo.Group) jobTable {
	t.Helper()
	return func(group *rheo.Group) jobTable {
		table, err := jobs.New(t.Context(), group, txs, nil)
		check(t, err)
		return exportTable[X]{table}
	}
}

// A history is a queue with equal numbers of succeeded, failed and cancelled jobs.
type history struct {
	*shop
	table jobTable
	admin *jobs.Admin
}

func (h *history) grow(n int) {
	h.t.Helper()
	ctx := h.t.Context()
	for _, args := range []string{"succeed", "fail", "cancel"} {
		events := make([]rheo.Event, n)
		for i := range events {
			events[i] = exportJob.New(h.newKey(), args)
		}
		for batch := range slices.Chunk(events, store.MaxBatch) {
			check(h.t, errorOf(h.orders.Append(ctx, batch...)))
		}
		if args == "cancel" {
			h.apply(h.admin.PlanCancel, jobs.Filter{Streams: []string{"orders"}}, n)
		}
		check(h.t, h.table.drain(ctx))
	}
}

func (h *history) newKey() string {
	h.serial++
	return fmt.Sprint("customer-", h.serial)
}

func (h *history) insert(args string) (id, key string) {
	h.t.Helper()
	key = h.newKey()
	id, _, err := h.table.Insert(h.t.Context(), exportJob.New(key, args), 0)
	check(h.t, err)
	return id, key
}

func (h *history) finish(args string) (id, key string) {
	h.t.Helper()
	id, key = h.insert(args)
	check(h.t, h.table.drain(h.t.Context()))
	return id, key
}

func (h *history) apply(newPlan func(context.Context, jobs.Filter) (*jobs.Plan, error), filter jobs.Filter, want int) {
	h.t.Helper()
	plan, err := newPlan(h.t.Context(), filter)
	check(h.t, err)
	outcome, err := plan.Apply(h.t.Context())
	check(h.t, err)
	h.expect(outcome.Changed, want)
}

func (h *history) expect(got, want int) {
	h.t.Helper()
	if got != want {
		h.t.Fatalf("got %d jobs, want %d", got, want)
	}
}

func byKey(key string) jobs.Filter { return jobs.Filter{Filter: rheo.Filter{Keys: []string{key}}} }

// byEventOf selects an inserted job's event. A search by key would scan the log, with or without jobs.
func byEventOf(id string) rheo.Filter { return rheo.Filter{IDs: []string{id}} }

// jobCalls prepare a call, and return it.
var jobCalls = map[string]func(context.Context, *history) func(){
	"a worker after a failure": func(ctx context.Context, h *history) func() {
		h.insert("fail")
		return func() { check(h.t, h.table.drain(ctx)) }
	},
	"an idle worker's polls and sweeps": func(ctx context.Context, h *history) func() {
		client, err := rheohook.Jobs.DescribeClient(h.client, ctx)
		check(h.t, err)
		info, err := h.orders.Info(ctx)
		check(h.t, err)
		table := jobtable.Open(client.Pool, info.JobTables[0].Name)
		return func() {
			check(h.t, errorOf(table.ListStopping(ctx)))
			var sweeps []*jobtable.Sweep
			for _, status := range []string{jobtable.Waiting, jobtable.Running, jobtable.Queued, jobtable.Retrying, jobtable.Cancelled} {
				sweeps = append(sweeps, &jobtable.Sweep{StreamID: info.ID, Status: status})
			}
			pages, err := table.AdvanceSweeps(ctx, 50, sweeps)
			check(h.t, err)
			h.expect(len(slices.Concat(pages...)), 0)
			for _, kind := range []jobtable.Survey{jobtable.SurveyWaiting, jobtable.SurveyRunning, jobtable.SurveyDue, jobtable.SurveyFinished} {
				check(h.t, errorOf(table.Survey(ctx, kind, []string{info.ID})))
			}
		}
	},
	"a batch": func(ctx context.Context, h *history) func() {
		member := jobs.Request{Event: exportJob.New(h.newKey(), "succeed")}
		_, _, err := h.table.InsertBatch(ctx, []jobs.Request{member}, exportJob.New(h.newKey(), "succeed"))
		check(h.t, err)
		return func() { check(h.t, h.table.drain(ctx)) }
	},
	"RemoveOld": func(ctx context.Context, h *history) func() {
		return func() { check(h.t, errorOf(h.table.RemoveOld(ctx, time.Hour))) }
	},
	"a redrive": func(ctx context.Context, h *history) func() {
		id, _ := h.finish("fail")
		return func() {
			count, err := h.billing.RedriveAll(ctx, byEventOf(id))
			check(h.t, err)
			h.expect(int(count), 1)
		}
	},
	"an erasure": func(ctx context.Context, h *history) func() {
		id, _ := h.finish("succeed")
		return func() {
			count, err := h.orders.Erase(ctx, byEventOf(id))
			check(h.t, err)
			h.expect(int(count), 1)
		}
	},
	"CancelKey": func(ctx context.Context, h *history) func() {
		_, key := h.insert("succeed")
		return func() { check(h.t, errorOf(h.table.CancelKey(ctx, key))) }
	},
	"a retry": func(_ context.Context, h *history) func() {
		_, key := h.finish("succeed")
		return func() { h.apply(h.admin.PlanRetry, byKey(key), 1) }
	},
	"Get": func(ctx context.Context, h *history) func() {
		id, _ := h.finish("succeed")
		return func() { check(h.t, errorOf(h.admin.Get(ctx, id))) }
	},
	"the jobs of a key": func(ctx context.Context, h *history) func() {
		_, key := h.finish("succeed")
		return func() {
			records, _, err := h.admin.Page(ctx, byKey(key), "", 50)
			check(h.t, err)
			h.expect(len(records), 1)
			check(h.t, errorOf(h.admin.Count(ctx, byKey(key), 10_000)))
		}
	},
	"the first page and its counts": func(ctx context.Context, h *history) func() {
		return func() {
			records, _, err := h.admin.Page(ctx, jobs.Filter{}, "", 50)
			check(h.t, err)
			h.expect(len(records), 50)
			check(h.t, errorOf(h.admin.Count(ctx, jobs.Filter{}, 100)))
		}
	},
}

func (h *history) measureCalls() map[string]cost {
	h.analyze()
	costs := map[string]cost{}
	for _, name := range slices.Sorted(maps.Keys(jobCalls)) {
		measure := func() cost {
			check(h.t, h.table.drain(h.t.Context()))
			return h.measure(jobCalls[name](h.t.Context(), h))
		}
		costs[name] = measure().least(measure()).least(measure())
	}
	return costs
}

// checkJobs compares the costs of calls before and after the finished jobs have grown fivefold.
func checkJobs(t *testing.T, s *shop) {
	t.Helper()
	small := tier.Size(400, 1000) // of each outcome
	added := 4 * small
	h := &history{shop: s, table: s.openJobs(s.billing), admin: jobs.NewAdmin(s.client)}
	h.grow(small)
	before := h.measureCalls()
	h.grow(added)
	for name, after := range h.measureCalls() {
		t.Logf("%s: %v, and then %v", name, before[name], after)
		if findGrowth(before[name], after, chooseSlack(added)) != staysFlat {
			t.Errorf("the cost of %s grows with the finished jobs, from %v to %v", name, before[name], after)
		}
	}
	if s.proxy != nil { // SQLite has no count of rows
		h.checkRowsPerJob(int64(small + added))
	}
}

// checkRowsPerJob redrives the failed jobs, and then erases all three kinds.
func (h *history) checkRowsPerJob(failed int64) {
	const maxRows = 30
	ctx := h.t.Context()
	filter := rheo.Filter{Types: []string{exportJob.Name()}}
	redrive := h.measure(func() { check(h.t, errorOf(h.billing.RedriveAll(ctx, filter))) })
	if redrive.rows > maxRows*failed {
		h.t.Errorf("redriving %d jobs costs %v", failed, redrive)
	}
	erasure := h.measure(func() { check(h.t, errorOf(h.orders.Erase(ctx, filter))) })
	if erasure.rows > maxRows*3*failed {
		h.t.Errorf("erasing %d jobs costs %v", 3*failed, erasure)
	}
}
