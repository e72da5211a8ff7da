package rheo

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A store implements Store and any of about twenty optional interfaces. A backend wraps all of them in one type, so
// that callers don't have to check what the store supports or notify the observer:
//
//   - Every call that takes a context is reported to the observer, so stores need no metrics or tracing code.
//   - If the store lacks a method, the backend provides a fallback or returns ErrUnsupported.
//
// Only the backend*.go files may use the field direct. backend_test.go enforces that, and checks that failed calls
// reach the observer.

// backend is a client's only access to its store.
type backend struct {
	direct   storeInterfaces
	observer observe.Observer // may be nil
	inTx     bool             // calls run in the user's transaction
}

// storeInterfaces holds the user's store and its optional interfaces, which are nil if not implemented.
type storeInterfaces struct {
	store Store

	confirmer     store.Confirmer
	drops         store.DropNotifier
	due           store.DueFinder
	erased        ErasedReader
	finisher      store.TxFinisher
	groupNotifier store.GroupNotifier
	heartbeats    store.HeartbeatKeeper
	history       store.HistoryKeeper
	holds         HoldKeeper
	jobs          jobtable.Keeper
	keptCounter   store.KeptCounter
	keptFinder    store.KeptFinder
	lastLetters   LastDeadLetterReader
	limits        store.LimitKeeper
	locker        store.PartitionLocker
	notifier      store.Notifier
	pool          dbpool.UsageReporter
	quiet         store.QuietFinder
	reorderer     Reorderer
	scheduler     Scheduler
	searcher      Searcher
	surveyor      Surveyor
}

func newBackend(s Store, observer observe.Observer) *backend {
	found := storeInterfaces{store: s}
	found.confirmer, _ = wrapped.As[store.Confirmer](s)
	found.drops, _ = wrapped.As[store.DropNotifier](s)
	found.due, _ = wrapped.As[store.DueFinder](s)
	found.erased, _ = wrapped.As[ErasedReader](s)
	found.finisher, _ = wrapped.As[store.TxFinisher](s)
	found.groupNotifier, _ = wrapped.As[store.GroupNotifier](s)
	found.heartbeats, _ = wrapped.As[store.HeartbeatKeeper](s)
	found.history, _ = wrapped.As[store.HistoryKeeper](s)
	found.holds, _ = wrapped.As[HoldKeeper](s)
	found.jobs, _ = wrapped.As[jobtable.Keeper](s)
	found.keptCounter, _ = wrapped.As[store.KeptCounter](s)
	found.keptFinder, _ = wrapped.As[store.KeptFinder](s)
	found.lastLetters, _ = wrapped.As[LastDeadLetterReader](s)
	found.limits, _ = wrapped.As[store.LimitKeeper](s)
	found.locker, _ = wrapped.As[store.PartitionLocker](s)
	found.notifier, _ = wrapped.As[store.Notifier](s)
	found.pool, _ = wrapped.As[dbpool.UsageReporter](s)
	found.reorderer, _ = wrapped.As[Reorderer](s)
	found.scheduler, _ = wrapped.As[Scheduler](s)
	found.searcher, _ = wrapped.As[Searcher](s)
	found.surveyor, _ = wrapped.As[Surveyor](s)
	// FindQuiet replaces calls to FindDue, so both must come from the same layer of a wrapped store.
	found.quiet, _ = found.due.(store.QuietFinder)
	return &backend{direct: found, observer: observer}
}

// bind returns a backend whose calls run in tx. Only the methods listed in [Tx] may be called on it.
func (b *backend) bind(tx Tx) (*backend, error) {
	var bound Store
	var err error
	for layer := range wrapped.Layers(b.direct.store) { // our stores' transactions cannot bind to a wrapper
		bound, err = tx.Bind(layer)
		if !errors.Is(err, ErrUnsupported) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	found := storeInterfaces{store: bound}
	found.scheduler, _ = wrapped.As[Scheduler](bound)
	found.jobs, _ = wrapped.As[jobtable.Keeper](bound)
	return &backend{direct: found, observer: b.observer, inTx: true}, nil
}

// handlerWorkRunner is a bound store that wants to run a handler's own statements, so that it can explain their errors
// or detect that the server has rolled them back.
type handlerWorkRunner interface {
	RunHandlerWork(ctx context.Context, pool *sql.DB, work func() error) error
}

// runHandlerWork calls work, which is a handler's part of tx. The transaction must have just begun on pool.
func (b *backend) runHandlerWork(ctx context.Context, tx Tx, pool *sql.DB, work func() error) error {
	bound, err := b.bind(tx)
	if err != nil { // the acknowledgement will report it, unless the handler has an error of its own
		return work()
	}
	if runner, ok := bound.direct.store.(handlerWorkRunner); ok {
		return runner.RunHandlerWork(ctx, pool, work)
	}
	return work()
}

// innermost strips all wrappers, so that the store's own package can recognize its type.
func (b *backend) innermost() Store { return wrapped.Innermost(b.direct.store) }

// These methods let callers pick another algorithm, or skip work, when the store lacks an interface.
func (b *backend) canSchedule() bool  { return b.direct.scheduler != nil }
func (b *backend) canFindDue() bool   { return b.direct.due != nil }
func (b *backend) canFindQuiet() bool { return b.direct.quiet != nil }
func (b *backend) canFindKept() bool  { return b.direct.keptFinder != nil }
func (b *backend) keepsHistory() bool { return b.direct.history != nil }
func (b *backend) canLock() bool      { return b.direct.locker != nil }
func (b *backend) canFinishTx() bool  { return b.direct.finisher != nil }

// PoolUsage returns the zero value for a store without a connection pool.
func (b *backend) PoolUsage() dbpool.Usage {
	if b.direct.pool == nil {
		return dbpool.Usage{}
	}
	return b.direct.pool.PoolUsage()
}

// findJobPool returns nil unless the store can keep job tables.
func (b *backend) findJobPool() jobtable.Pool {
	if b.direct.jobs == nil {
		return nil
	}
	return b.direct.jobs.JobPool()
}

// findJobTx is like findJobPool, and also returns nil outside a transaction.
func (b *backend) findJobTx() jobtable.Tx {
	if b.direct.jobs == nil || !b.inTx {
		return nil
	}
	return b.direct.jobs.JobTx()
}

func (b *backend) storeType() string { return fmt.Sprintf("%T", b.direct.store) }

func (b *backend) unsupported(action string) error {
	return fmt.Errorf("%w: the store %s cannot %s; if it wraps another store, give it an Unwrap() rheo.Store method",
		ErrUnsupported, b.storeType(), action)
}

// ignoreUnsupported treats ErrUnsupported like a missing optional interface. A store such as filestore may have a
// method, yet forward the call to a process that lacks it.
func ignoreUnsupported(err error) error {
	if errors.Is(err, ErrUnsupported) {
		return nil
	}
	return err
}

// observeCall runs call between the observer's Start and End. If describe is not nil, it adds details of the returned
// value to the observer's result.
func observeCall[R any](
	ctx context.Context, b *backend, operation observe.Operation,
	call func(ctx context.Context) (R, error), describe func(returned R, result *observe.Result),
) (R, error) {
	if b.observer == nil {
		return call(ctx)
	}
	if b.inTx {
		operation.Name += "_tx"
	}
	ctx = b.observer.Start(ctx, operation)
	start := time.Now()
	returned, err := call(ctx)
	result := observe.Result{Duration: time.Since(start), Err: err, Reason: errkind.Reason(err)}
	if err != nil && storehook.IsMonitoringOver(ctx) {
		result.Reason = errkind.Reason(context.Canceled)
	}
	if describe != nil {
		describe(returned, &result)
	}
	b.observer.End(ctx, operation, result)
	return returned, err
}

// observe is observeCall for calls that return only an error.
func (b *backend) observe(ctx context.Context, operation observe.Operation, call func(context.Context) error) error {
	_, err := observeCall(ctx, b, operation, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, call(ctx)
	}, nil)
	return err
}

func describeCount[T any](returned []T, result *observe.Result) { result.Count = len(returned) }

func describeNumber[N int | int64](n N, result *observe.Result) { result.Count = int(n) }

// describeErrors counts how many of a call's leases were still valid and how many were lost.
func describeErrors(returned []error, result *observe.Result) {
	for _, err := range returned {
		if err == nil {
			result.Count++
		} else {
			result.Lost++
		}
	}
}

// The methods below forward those of Store, and report each call to the observer.
//
// Don't change the operation names. They are public, and rheootel and other packages match on them.

func (b *backend) Capabilities() store.Capabilities { return b.direct.store.Capabilities() }

func (b *backend) EnsureStream(ctx context.Context, name string, config StreamConfig) error {
	operation := observe.Operation{Name: "store.ensure_stream", Stream: name}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.EnsureStream(ctx, name, config)
	})
}

func (b *backend) DeleteStream(ctx context.Context, name string) error {
	operation := observe.Operation{Name: "store.delete_stream", Stream: name}
	return b.observe(ctx, operation, func(ctx context.Context) error { return b.direct.store.DeleteStream(ctx, name) })
}

func (b *backend) Streams(ctx context.Context, names ...string) ([]StreamInfo, error) {
	operation := observe.Operation{Name: "store.streams"}
	if len(names) == 1 {
		operation.Stream = names[0]
	}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]StreamInfo, error) {
		return b.direct.store.Streams(ctx, names...)
	}, describeCount)
}

func (b *backend) Append(ctx context.Context, r store.AppendRequest, events []Event) (stored []Event, duplicates int, err error) {
	operation := observe.Operation{Name: "store.append", Stream: r.Stream, Count: len(events)}
	stored, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		stored, duplicates, err = b.direct.store.Append(ctx, r, events)
		return stored, err
	}, func(stored []Event, result *observe.Result) {
		result.Count = countAppended(stored, duplicates, result.Err)
		result.Duplicates = duplicates
	})
	return stored, duplicates, err
}

func (b *backend) Read(ctx context.Context, r store.ReadRequest) ([]Event, error) {
	operation := observe.Operation{Name: "store.read", Stream: r.Stream, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		return b.direct.store.Read(ctx, r)
	}, describeCount)
}

func (b *backend) Query(ctx context.Context, r store.QueryRequest) (events []Event, more bool, err error) {
	operation := observe.Operation{Name: "store.query", Stream: r.Stream, Count: r.Limit}
	events, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]Event, error) {
		events, more, err = b.direct.store.Query(ctx, r)
		return events, err
	}, describeCount)
	return events, more, err
}

func (b *backend) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	operation := observe.Operation{Name: "store.trim", Stream: r.Stream, Count: int(r.Limit)}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) { return b.direct.store.Trim(ctx, r) }, describeNumber)
}

func (b *backend) Erase(ctx context.Context, r store.EraseRequest) (int64, error) {
	operation := observe.Operation{Name: "store.erase", Stream: r.Stream}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) { return b.direct.store.Erase(ctx, r) }, describeNumber)
}

func (b *backend) EnsureGroup(ctx context.Context, stream, name string, config GroupConfig, after []int64) error {
	operation := observe.Operation{Name: "store.ensure_group", Stream: stream, Group: name}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.EnsureGroup(ctx, stream, name, config, after)
	})
}

func (b *backend) DeleteGroup(ctx context.Context, stream, name string) error {
	operation := observe.Operation{Name: "store.delete_group", Stream: stream, Group: name}
	return b.observe(ctx, operation, func(ctx context.Context) error { return b.direct.store.DeleteGroup(ctx, stream, name) })
}

func (b *backend) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	operation := observe.Operation{Name: "store.pause_group", Stream: stream, Group: name}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.PauseGroup(ctx, stream, name, reason, until)
	})
}

func (b *backend) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	operation := observe.Operation{Name: "store.keep_alive", Count: len(groups)}
	return b.observe(ctx, operation, func(ctx context.Context) error { return b.direct.store.KeepAlive(ctx, groups) })
}

func (b *backend) Groups(ctx context.Context, stream string, names ...string) ([]GroupInfo, error) {
	operation := observe.Operation{Name: "store.groups", Stream: stream}
	if len(names) == 1 {
		operation.Group = names[0]
	}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]GroupInfo, error) {
		return b.direct.store.Groups(ctx, stream, names...)
	}, describeCount)
}

func (b *backend) Fetch(ctx context.Context, r store.FetchRequest) (all []*Delivery, report store.FetchReport, err error) {
	operation := observe.Operation{Name: "store.fetch", Stream: r.Stream, Group: r.Group, Consumer: r.Consumer, Count: r.Max}
	all, err = observeCall(ctx, b, operation, func(ctx context.Context) ([]*Delivery, error) {
		all, report, err = b.direct.store.Fetch(ctx, r)
		return all, err
	}, func(all []*Delivery, result *observe.Result) {
		describeCount(all, result)
		if result.Err == nil {
			result.Err = report.Err
			result.Reason = errkind.Reason(report.Err)
		}
	})
	return all, report, err
}

func (b *backend) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	operation := observe.Operation{Name: "store.renew", Stream: r.Stream, Group: r.Group, Count: len(r.Leases)}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]error, error) {
		return b.direct.store.Renew(ctx, r)
	}, describeErrors)
}

func (b *backend) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	operation := observe.Operation{Name: "store.settle", Stream: r.Stream, Group: r.Group, Count: len(r.Settlements)}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]error, error) {
		return b.direct.store.Settle(ctx, r)
	}, func(errs []error, result *observe.Result) {
		describeErrors(errs, result)
		result.Outcomes = make([]string, len(errs))
		for i, err := range errs {
			if err == nil {
				result.Outcomes[i] = string(r.Settlements[i].Outcome)
			}
		}
	})
}

func (b *backend) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	operation := observe.Operation{Name: "store.pending", Stream: r.Stream, Group: r.Group, Count: r.Limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]store.PendingEvent, error) {
		return b.direct.store.Pending(ctx, r)
	}, describeCount)
}

func (b *backend) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	operation := observe.Operation{Name: "store.repair", Stream: r.Stream, Group: r.Group}
	return observeCall(ctx, b, operation, func(ctx context.Context) (int64, error) {
		return b.direct.store.Repair(ctx, r)
	}, describeNumber)
}

func (b *backend) Seek(ctx context.Context, stream, group string, after []int64) error {
	operation := observe.Operation{Name: "store.seek", Stream: stream, Group: group}
	return b.observe(ctx, operation, func(ctx context.Context) error {
		return b.direct.store.Seek(ctx, stream, group, after)
	})
}

func (b *backend) DeadLetters(ctx context.Context, stream, group string, after *DeadLetter, limit int) ([]DeadLetter, error) {
	operation := observe.Operation{Name: "store.dead_letters", Stream: stream, Group: group, Count: limit}
	return observeCall(ctx, b, operation, func(ctx context.Context) ([]DeadLetter, error) {
		return b.direct.store.DeadLetters(ctx, stream, group, after, limit)
	}, describeCount)
}
